package lessor

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/shard"
)

// userWorld has authentication on. alice and bob read and write [a, c), and read [c, d). carol has the role root.
type userWorld struct {
	*world
	policy auth.Policy
	stale  bool
}

func newUserWorld(t *testing.T) *userWorld {
	w := &userWorld{world: newWorld(0)}
	p := &w.policy
	err := errors.Join(p.AddRole("app"),
		p.GrantPermission("app", auth.Permission{Access: auth.ReadWrite, Key: []byte("a"), RangeEnd: []byte("c")}),
		p.GrantPermission("app", auth.Permission{Access: auth.Read, Key: []byte("c"), RangeEnd: []byte("d")}))
	for user, role := range map[string]string{"alice": "app", "bob": "app", "carol": auth.Root, auth.Root: auth.Root} {
		err = errors.Join(err, p.AddUser(user, nil, true), p.GrantRole(user, role))
	}
	if err = errors.Join(err, p.Enable(make([]byte, auth.TokenKeyBytes))); err != nil {
		t.Fatal(err)
	}
	w.cfg.Policy = func() (*auth.View, bool) { return auth.NewView(p.Clone()), !w.stale }
	return w
}

func leasedKey(key string) shard.LeasedKey {
	return shard.LeasedKey{Lease: 1, Key: append([]byte{shard.UserKeyspace}, key...)}
}

// withLease grants lease 1, with keys in order.
func (w *userWorld) withLease(owner string, keys ...string) *userWorld {
	w.await(shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: 1, TTL: time.Hour, User: owner, Ownerless: owner == ""}})
	for _, key := range keys {
		w.keys = append(w.keys, leasedKey(key))
	}
	return w
}

// as sends a command about lease 1, and lets a second pass.
func (w *userWorld) as(user string, kind shard.Kind) *answer {
	return w.await(shard.Command{Kind: kind, Leases: &shard.LeaseRequest{ID: 1, IDs: []shard.LeaseID{1}, From: shard.LeasedKey{Lease: 1}, TTL: time.Hour, User: user}})
}

func (w *userWorld) await(c shard.Command) *answer {
	a := w.serve(c)
	w.Advance(time.Second)
	return a
}

func TestEveryListedKeyNeedsRead(t *testing.T) {
	for name, c := range map[string]struct {
		keys []string
		from string
		want error
	}{
		"both edges":                  {[]string{"a", "c\xff"}, "a", nil},
		"a guess below a hidden key":  {[]string{"secret"}, "s", errUnreadableKey},
		"a guess above is told alike": {[]string{"secret"}, "t", errUnreadableKey},
	} {
		w := newUserWorld(t).withLease("alice", c.keys...)
		w.pageKeys = 2
		a := w.await(shard.Command{Kind: shard.KindLeaseKeys, Leases: &shard.LeaseRequest{From: leasedKey(c.from), User: "alice"}})
		if a.err != c.want || a.err == nil && len(a.Keys) != len(c.keys) {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func TestStalePolicyServesNoUser(t *testing.T) {
	w := newUserWorld(t).withLease("alice")
	w.stale = true
	for _, kind := range []shard.Kind{shard.KindKeepAlive, shard.KindLeaseKeys, shard.KindListLeases, shard.KindRevoke} {
		if a := w.as("alice", kind); a.err != shard.ErrBusy {
			t.Errorf("%s: %+v", kind.Name(), a)
		}
	}
}

func (w *userWorld) grantAny(user string, sequence uint64) shard.LeaseID {
	op := shard.OpID{Session: 0x0123456789abcdef, Sequence: sequence}
	return w.await(shard.Command{Kind: shard.KindGrant, Op: op, Leases: &shard.LeaseRequest{TTL: time.Hour, User: user}}).Leases[0].ID
}

func TestOwnerOfAGrantWithoutAUser(t *testing.T) {
	w := newUserWorld(t).withLease("")
	byAdmin := w.grantAny("", 1)
	w.policy.Disable()
	owners := []string{w.term.leases[1].owner, w.term.leases[byAdmin].owner, w.term.leases[w.grantAny("", 2)].owner}
	if want := []string{"", auth.Root, ""}; !slices.Equal(owners, want) {
		t.Errorf("the owners are %q, want %q", owners, want)
	}
}

func TestOnlyRootGrantsWithoutAnOwner(t *testing.T) {
	w := newUserWorld(t)
	grant := func(user string) error {
		return w.await(shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: 1, TTL: time.Hour, User: user, Ownerless: true}}).err
	}
	if alice, carol := grant("alice"), grant("carol"); alice != errOwnerlessNeedsRoot || carol != nil || w.term.leases[1].owner != "" {
		t.Errorf("alice: %v; carol: %v", alice, carol)
	}
}

func TestRepeatedGrantFindsNoForeignLease(t *testing.T) {
	w := newUserWorld(t)
	if prepared, own := w.grantAny("bob", 1), w.grantAny("alice", 1); own == prepared || w.grantAny("alice", 1) != own {
		t.Errorf("bob has %v, alice %v", prepared, own)
	}
	if admins := w.grantAny("", 1); admins == w.grantAny("bob", 1) || admins != w.grantAny("", 1) {
		t.Errorf("an admin has bob's lease, or does not find its own: %v", admins)
	}
	if a := w.withLease("bob").as("alice", shard.KindGrant); a.err != shard.ErrLeaseExists {
		t.Errorf("with bob's operation and ID: %+v", a)
	}
}

func TestRepeatedGrantCountsFromTheProposal(t *testing.T) {
	w := newUserWorld(t)
	w.writeDelay = 50 * time.Millisecond
	grant := shard.Command{Kind: shard.KindGrant, Op: shard.OpID{Session: 1}, Leases: &shard.LeaseRequest{TTL: time.Hour}}
	id := w.await(grant).Leases[0].ID
	w.writeDelay = 0
	left := w.term.leases[id].describe(w.Now()).Remaining
	if repeated := w.await(grant).Leases[0]; repeated.Remaining != left-50*time.Millisecond {
		t.Errorf("it reports %v, although %v include the time of the commit", repeated.Remaining, left)
	}
}

func TestChosenIDsRevealNoSession(t *testing.T) {
	w := newUserWorld(t)
	w.policy.Disable()
	first, next := w.grantAny("", 1), w.grantAny("", 2)
	if first>>32 == 0x01234567 || first>>32 == next>>32 {
		t.Errorf("%v is near its session or %v", first, next)
	}
	if w.nextTerm(); w.grantAny("", 1) != first || w.Stats().Leases != 2 {
		t.Error("a repeated grant has made another lease")
	}
}

// Early releases chose the sum of the session and the sequence number, and deleted keys page by page.
func TestStoredLeasesOfEarlyReleases(t *testing.T) {
	const session, alive, halfEnded = 0x0123456789abcdef, 0x0123456789abcdef + 1, 0x0123456789abcdef + 2
	w := newWorld(0)
	for _, r := range []record{
		{id: alive, ttl: time.Hour, op: shard.OpID{Session: session, Sequence: 1}},
		{id: halfEnded, ttl: time.Hour, op: shard.OpID{Session: session, Sequence: 2}, ending: true},
	} {
		w.records[string(recordKey(r.id))] = r.put().Value
	}
	for i := range 2500 {
		w.keys = append(w.keys, shard.LeasedKey{Lease: halfEnded, Key: shard.UserKey(fmt.Appendf(nil, "%04d", i))})
	}
	w.nextTerm()
	w.Advance(time.Second)
	if len(w.keys) > 0 || w.records[string(recordKey(halfEnded))] != nil {
		t.Errorf("%d keys are left; %+v", len(w.keys), w.Stats())
	}
	if a := w.ask(shard.KindKeepAlive, alive); a.err != nil || a.Leases[0].ID != alive || a.Leases[0].TTL != time.Hour {
		t.Errorf("keep-alive: %+v", a)
	}
}
