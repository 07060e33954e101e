package lessor

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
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

// put attaches a key to lease 1, as a shard's leader does.
func (w *userWorld) put(key string) {
	q := &shard.LeaseRequest{Keys: []shard.LeasedKey{leasedKey(key)}}
	w.serve(shard.Command{Kind: shard.KindAttaching, Leases: q})
	w.keys = append(w.keys, leasedKey(key))
	slices.SortFunc(w.keys, shard.LeasedKey.Compare)
}

// expectRenewal fails unless a keep-alive of lease 1 has an outcome, and takes some searches.
func (w *userWorld) expectRenewal(t *testing.T, user string, want error, searches int) {
	t.Helper()
	before := w.searches
	a := w.as(user, shard.KindKeepAlive)
	if a.err != want || (a.err == nil && a.Leases[0].TTL == 0) || w.searches-before != searches {
		t.Errorf("%s: %+v after %d searches, want %v after %d", user, a, w.searches-before, want, searches)
	}
}

func TestWhoMayUseALease(t *testing.T) {
	for _, c := range []struct {
		user        string
		keys        []string
		write, read error
	}{
		{"alice", nil, nil, nil},
		{"alice", []string{"a", "b", "b\xff"}, nil, nil},
		{"bob", []string{"a"}, nil, nil},
		{"alice", []string{"a", "b", "c"}, errUnwritableKey, nil},
		{"alice", []string{"a", "b", "d"}, errUnwritableKey, errUnreadableKey},
		{"dave", []string{"a"}, errUnwritableKey, errUnreadableKey},
		{"dave", []string{"m1", "m2", "m3", "x1", "x2", "x3"}, nil, nil},
		{"dave", []string{"m1", "m2", "m3", "n", "x1"}, errUnwritableKey, errUnreadableKey},
		{"dave", []string{"m1", "m2", "m3", "x1", "x2", "x3", "y"}, errUnwritableKey, errUnreadableKey},
		{"deleted", []string{"a"}, errUnwritableKey, errUnreadableKey},
		{"carol", []string{"z"}, nil, nil},
		{"", []string{"z"}, nil, nil},
	} {
		for _, owner := range []string{"alice", "carol", ""} {
			w := newTenantWorld(t).withLease(owner, c.keys...)
			w.pageKeys = 2
			w.nextTerm()
			w.Advance(time.Minute)
			keepAlive, left := w.as(c.user, shard.KindKeepAlive), w.as(c.user, shard.KindTimeToLive)
			renewed := left.err == nil && left.Leases[0].Remaining > 59*time.Minute
			if keepAlive.err != c.write || left.err != nil || renewed != (c.write == nil) {
				t.Errorf("%+v of %q: keep-alive %+v, then %+v", c, owner, keepAlive, left)
			}
			got := []error{w.as(c.user, shard.KindMayAttach).err, w.listKeys(c.user),
				w.as(c.user, shard.KindListLeases).err, w.as(c.user, shard.KindRevoke).err}
			if want := []error{c.write, c.read, c.read, c.write}; !slices.Equal(got, want) {
				t.Errorf("%+v of %q: attach, keys, list and revoke return %v", c, owner, got)
			}
			alive := w.as("", shard.KindTimeToLive).err == nil
			if alive != (c.write != nil) || (alive && len(w.keys) != len(c.keys)) || (!alive && len(w.keys) > 0) {
				t.Errorf("%+v of %q: alive after the revoke: %v, with %d keys", c, owner, alive, len(w.keys))
			}
		}
	}
}

// listKeys reads all pages of lease 1.
func (w *userWorld) listKeys(user string) error {
	for from := (shard.LeasedKey{Lease: 1}); from.Lease != 0; {
		a := w.await(shard.Command{Kind: shard.KindLeaseKeys, Leases: &shard.LeaseRequest{From: from, User: user}})
		if a.err != nil {
			return a.err
		}
		from = a.Next
	}
	return nil
}

func TestRenewalsSearchOnlyAfterAChange(t *testing.T) {
	w := newTenantWorld(t).withLease("alice")
	w.put("a")
	w.expectRenewal(t, "alice", nil, 0)
	w.put("b")
	w.expectRenewal(t, "bob", nil, 0)
	w.expectRenewal(t, "dave", errUnwritableKey, 1)
	w.expectRenewal(t, "alice", nil, 0)

	w.nextTerm()
	w.expectRenewal(t, "alice", nil, 1)
	w.expectRenewal(t, "alice", nil, 0)

	w.put("z") // by root
	w.expectRenewal(t, "alice", errUnwritableKey, 1)
	w.keys = w.keys[:2]
	w.expectRenewal(t, "alice", nil, 1)

	w.ask(shard.KindDeadLeases, 1) // by a node that names no keys
	w.expectRenewal(t, "alice", nil, 1)

	if err := w.policy.RevokeRole("alice", "app"); err != nil {
		t.Fatal(err)
	}
	w.expectRenewal(t, "alice", errUnwritableKey, 1)
	w.expectRenewal(t, "bob", nil, 1)
}

func TestOneSearchChecksManyLeases(t *testing.T) {
	w := newTenantWorld(t)
	var ids []shard.LeaseID
	for id := shard.LeaseID(1); id <= 100; id++ {
		w.grant(id, time.Hour)
		ids, w.keys = append(ids, id), append(w.keys, shard.LeasedKey{Lease: id, Key: shard.UserKey([]byte("a"))})
	}
	w.keys[0] = leasedKey("z")
	w.Advance(time.Minute)
	a := w.await(shard.Command{Kind: shard.KindKeepAlive, Leases: &shard.LeaseRequest{IDs: ids, User: "alice"}})
	if a.err != errUnwritableKey || w.searches != 1 {
		t.Errorf("%v after %d searches", a.err, w.searches)
	}
	if left := w.ask(shard.KindTimeToLive, 2).Leases[0].Remaining; left < 59*time.Minute {
		t.Errorf("a refused lease has kept another from being renewed, which has %v left", left)
	}
}

func TestCheckSkipsTheKeysThatRightsCover(t *testing.T) {
	w := newTenantWorld(t).withLease("")
	for i := range 100 {
		w.put(fmt.Sprint("a", i))
	}
	w.pageKeys = 2
	w.expectRenewal(t, "alice", nil, 2)
	w.expectRenewal(t, "dave", errUnwritableKey, 1)
}

func TestPutDuringACheck(t *testing.T) {
	w := newTenantWorld(t).withLease("")
	q := &shard.LeaseRequest{IDs: []shard.LeaseID{1}, User: "dave"}
	first := w.serve(shard.Command{Kind: shard.KindKeepAlive, Leases: q}) // its search has read the shards
	w.put("a")
	if w.Advance(time.Second); first.err != nil {
		t.Errorf("the keep-alive before the put: %v", first.err)
	}
	w.expectRenewal(t, "dave", errUnwritableKey, 1)
}

func TestCheckedKeysHoldForOneLease(t *testing.T) {
	w := newUserWorld(t).withLease("", "a", "b")
	w.pageKeys, w.holdLaterPages = 1, true
	revoke := w.as("bob", shard.KindRevoke)
	w.keys = nil
	w.as("", shard.KindRevoke)
	w.withLease("carol").put("0")
	w.holdLaterPages = false
	if w.Advance(time.Second); revoke.err != errUnwritableKey {
		t.Errorf("the revoke of an earlier lease with the ID: %v", revoke.err)
	}
}

func TestNodesReportEachPutOfACheckedLease(t *testing.T) {
	w, r := newTenantWorld(t).withLease("carol"), &fakeRevisions{newest: 10}
	w.cfg.BeforeEnd = func() { r.leaseEnd = r.newest }
	c, ids := NewRememberingClient(w, r), []shard.LeaseID{1}
	knownAlive := func() bool {
		r.newest++
		return c.KnownAlive(ids, r.newest)
	}
	put := func(key string) {
		c.Attaching(ids, []shard.LeasedKey{leasedKey(key)}, func(dead []shard.LeaseID, err error) {
			if len(dead) > 0 || err != nil {
				t.Errorf("dead: %v, %v", dead, err)
			}
		})
		w.Advance(time.Second)
	}
	if put("a"); !knownAlive() {
		t.Error("a lease that only root uses is not remembered")
	}
	if w.expectRenewal(t, "alice", nil, 1); knownAlive() {
		t.Error("a node skips the question after a check")
	}
	if put("b"); knownAlive() {
		t.Error("a node remembers a lease that has a verdict")
	}
}

func TestHolderOutlastsAnOutageOfAnotherShard(t *testing.T) {
	for owner, second := range map[string]error{"alice": shard.ErrUnavailable, "": nil} {
		w := newTenantWorld(t).withLease(owner, "a")
		w.nextTerm()
		w.answering.End = shard.UserKey([]byte("k"))
		for range 2 {
			got := []error{w.as("alice", shard.KindKeepAlive).err, w.as("alice", shard.KindMayAttach).err,
				w.as("bob", shard.KindKeepAlive).err, w.as("dave", shard.KindKeepAlive).err,
				w.as("alice", shard.KindRevoke).err}
			if want := []error{nil, nil, second, errUnwritableKey, shard.ErrUnavailable}; !slices.Equal(got, want) {
				t.Errorf("owner %q: %v, want %v", owner, got, want)
			}
		}
	}
}

func TestHolderDoesNotWaitForASlowCheck(t *testing.T) {
	w := newTenantWorld(t).withLease("alice", "a", "b", "z")
	w.nextTerm()
	w.pageKeys, w.holdLaterPages = 1, true
	holder, other := w.as("alice", shard.KindKeepAlive), w.as("bob", shard.KindKeepAlive)
	if holder.err != nil || other.err != errPending {
		t.Errorf("the holder gets %v, and another user %v", holder.err, other.err)
	}
	w.holdLaterPages = false
	w.Advance(time.Second)
	w.holdLaterPages = true
	if a := w.as("alice", shard.KindKeepAlive); a.err != errPending || other.err != errUnwritableKey {
		t.Errorf("after a key was found against both: %v and %v", a.err, other.err)
	}
}

func TestRightsBeforeFinalization(t *testing.T) {
	w := newTenantWorld(t)
	w.cfg.Gate = gateAt(clusterversion.V14)
	w.withLease("alice", "a").ask(shard.KindDeadLeases, 1)
	w.expectRenewal(t, "bob", nil, 1)
	w.expectRenewal(t, "dave", errUnwritableKey, 1)
	w.keys = append(w.keys, leasedKey("m")) // nothing keeps dave from attaching it
	w.ask(shard.KindDeadLeases, 1)
	w.expectRenewal(t, "alice", nil, 0)
	stranger, owner := w.as("dave", shard.KindRevoke), w.as("alice", shard.KindRevoke)
	if stranger.err == nil || owner.err != nil {
		t.Errorf("the revokes return %v and %v", stranger.err, owner.err)
	}
}

func TestOnlyRestoresControlASharedLease(t *testing.T) {
	w := newUserWorld(t)
	id := w.grantShared(time.Hour)
	send := func(kind shard.Kind, user string, restores bool) error {
		q := &shard.LeaseRequest{ID: id, IDs: []shard.LeaseID{id}, TTL: time.Hour, User: user, Ownerless: restores}
		return w.await(shard.Command{Kind: kind, Leases: q}).err
	}
	for _, kind := range []shard.Kind{shard.KindKeepAlive, shard.KindRevoke, shard.KindGrant} {
		refusal := error(sharedlease.ErrControl)
		if kind == shard.KindGrant {
			refusal = sharedlease.ErrReserved
		}
		got := []error{send(kind, "", false), send(kind, "alice", false),
			send(kind, "alice", true), send(kind, "carol", true)}
		if want := []error{refusal, refusal, errOwnerlessNeedsRoot, nil}; !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", kind.Name(), got, want)
		}
	}
	if chosen := w.term.probeID(&request{}, "", uint64(id)+1); sharedlease.IsID(chosen) {
		t.Errorf("an ordinary lease gets the reserved ID %v", chosen)
	}
}

// A stranger's key is not noted, so it costs the holder no search.
func TestOneQuestionChecksTheUserAndNamesTheKey(t *testing.T) {
	w := newTenantWorld(t).withLease("alice", "a")
	attach := func(user string, key shard.LeasedKey) (allAlive bool, err error) {
		NewClient(w).AttachingAs(user, []shard.LeasedKey{key}, func(ok bool, e error) { allAlive, err = ok, e })
		w.Advance(time.Second)
		return allAlive, err
	}
	if alive, err := attach("dave", leasedKey("m")); alive || err != errUnwritableKey {
		t.Errorf("a stranger: %v, %v", alive, err)
	}
	w.expectRenewal(t, "alice", nil, 0)
	if alive, err := attach("alice", shard.LeasedKey{Lease: 2, Key: leasedKey("b").Key}); alive || err != nil {
		t.Errorf("a dead lease: %v, %v", alive, err)
	}
	if alive, err := attach("carol", leasedKey("z")); !alive || err != nil {
		t.Errorf("root: %v, %v", alive, err)
	}
	w.expectRenewal(t, "alice", nil, 1)
}

func TestVoucherConfirmsNoGrantOrRevoke(t *testing.T) {
	for _, c := range []struct {
		kind             shard.Kind
		vouchedErr, want error
	}{
		{shard.KindMayAttach, nil, nil},
		{shard.KindDeadLeases, nil, nil},
		{shard.KindDeadLeases, errNotLeader, errNotLeader},
		{shard.KindKeepAlive, nil, nil},
		{shard.KindKeepAlive, errNotLeader, errNotLeader},
		{shard.KindTimeToLive, nil, nil},
		{shard.KindTimeToLive, errNotLeader, errNotLeader},
		{shard.KindLeaseKeys, errNotLeader, errNotLeader},
		{shard.KindGrant, nil, errPending},
		{shard.KindRevoke, nil, errPending},
	} {
		w, got := newTenantWorld(t).withLease("alice"), errPending
		w.confirmDelay, w.vouchedErr = time.Second, c.vouchedErr
		command := shard.Command{Kind: c.kind, Leases: &shard.LeaseRequest{ID: 1, IDs: []shard.LeaseID{1}}}
		voucher := shard.Voucher{Node: 2, Epoch: 7}
		err := w.Serve(w.number, command, voucher, func(_ shard.LeaseResult, e error) { got = e })
		if w.Advance(time.Millisecond); err != nil || got != c.want {
			t.Errorf("%+v: %v, %v", c, err, got)
		}
	}
}
