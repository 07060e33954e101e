package lessor

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// newTenantWorld adds the user dave, who reads and writes the keys that begin with m or x.
func newTenantWorld(t *testing.T) *userWorld {
	w := newUserWorld(t)
	p := &w.policy
	err := errors.Join(p.AddRole("other"), p.AddUser("dave", nil, true), p.GrantRole("dave", "other"),
		p.GrantPermission("other", auth.Permission{Access: auth.ReadWrite, Key: []byte("m"), RangeEnd: []byte("n")}),
		p.GrantPermission("other", auth.Permission{Access: auth.ReadWrite, Key: []byte("x"), RangeEnd: []byte("y")}))
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func keyNames(keys []shard.LeasedKey) string {
	var names []string
	for _, k := range keys {
		names = append(names, string(k.Key[1:]))
	}
	return strings.Join(names, " ")
}

var tenantKeys = strings.Fields("a1 a2 a3 m1 m2 m3 s1 s2 s3 x1 z1 z2 z3")

func TestAListOmitsForeignKeys(t *testing.T) {
	for _, owner := range []string{"dave", ""} {
		for pageKeys := 1; pageKeys <= len(tenantKeys); pageKeys++ {
			w := newTenantWorld(t).withLease(owner, tenantKeys...)
			w.pageKeys = pageKeys
			var listed []shard.LeasedKey
			for from := (shard.LeasedKey{Lease: 1}); from.Lease != 0; {
				q := &shard.LeaseRequest{From: from, User: "dave"}
				a := w.await(shard.Command{Kind: shard.KindLeaseKeys, Leases: q})
				if a.err != nil || (a.Next.Lease != 0 && !slices.Contains([]byte("mx"), a.Next.Key[1])) {
					t.Fatalf("owner %q, pages of %d: %v; next: %q", owner, pageKeys, a.err, a.Next.Key)
				}
				listed, from = append(listed, a.Keys...), a.Next
			}
			if got := keyNames(listed); got != "m1 m2 m3 x1" {
				t.Errorf("owner %q, pages of %d: %s", owner, pageKeys, got)
			}
		}
	}
}

func TestARevokeWithoutAnOwnerDeletesOnlyTheUsersKeys(t *testing.T) {
	for pageKeys := 1; pageKeys <= len(tenantKeys); pageKeys++ {
		w := newTenantWorld(t).withLease("", tenantKeys...)
		w.pageKeys = pageKeys
		a := w.as("dave", shard.KindRevoke)
		if left := keyNames(w.keys); a.err != nil || a.Revision != w.revision || left != "a1 a2 a3 s1 s2 s3 z1 z2 z3" {
			t.Errorf("pages of %d: %+v; these keys are left: %s", pageKeys, a, left)
		}
		if a := w.as("alice", shard.KindKeepAlive); a.err != nil || a.Leases[0].TTL == 0 {
			t.Errorf("pages of %d: the other user has lost the lease: %+v", pageKeys, a)
		}
	}
}

func TestTheLastUserEndsALeaseWithoutAnOwner(t *testing.T) {
	w := newTenantWorld(t).withLease("", "a", "m")
	first, again := w.as("dave", shard.KindRevoke), w.as("dave", shard.KindRevoke)
	last := w.as("alice", shard.KindRevoke)
	if first.err != nil || again.err != errUnwritableKey || last.err != nil {
		t.Errorf("the revokes have returned %v, %v and %v", first.err, again.err, last.err)
	}
	if a := w.as("", shard.KindTimeToLive); a.err != shard.ErrLeaseNotFound || len(w.keys) != 0 {
		t.Errorf("%+v, with %d keys", a, len(w.keys))
	}
}

func TestARevokeOfTheUsersKeysSurvivesALostAnswer(t *testing.T) {
	w := newTenantWorld(t).withLease("", "a", "m")
	w.deleteErr, w.deleteAnyway = shard.ErrUndetermined, true
	if a := w.as("dave", shard.KindRevoke); a.err != shard.ErrUndetermined {
		t.Errorf("the first attempt: %+v", a)
	}
	a := w.await(shard.Command{Kind: shard.KindRevoke, Retry: true, Leases: &shard.LeaseRequest{ID: 1, User: "dave"}})
	if a.err != nil || !a.RevisionLost || keyNames(w.keys) != "a" {
		t.Errorf("the second attempt: %+v; these keys are left: %s", a, keyNames(w.keys))
	}
}
