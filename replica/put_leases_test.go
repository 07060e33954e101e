package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// putLeasesTest is a transactionTest that is its own Leases. At first only lease 1 is alive.
type putLeasesTest struct {
	*transactionTest
	alive shard.LeaseID
	err   error
	calls int
	delay time.Duration // of each answer
}

func newPutLeasesTest(t *testing.T) *putLeasesTest {
	h := &putLeasesTest{alive: 1}
	h.transactionTest = newTransactionTest(t, func(c *Config) { c.Leases = h })
	return h
}

// Dead implements Leases.
func (h *putLeasesTest) Dead(ids []shard.LeaseID, done func([]shard.LeaseID, error)) {
	h.calls++
	dead := slices.DeleteFunc(ids, func(id shard.LeaseID) bool { return id == h.alive })
	if h.delay > 0 {
		h.env.After(h.delay, func() { done(dead, h.err) })
		return
	}
	h.env.Submit(func() { done(dead, h.err) })
}

func (h *putLeasesTest) expect(c shard.Command, want error) shard.Result {
	h.t.Helper()
	a := h.send(target(7), c)
	h.settleAll(time.Second)
	if err := a.response(h.t).Err; !errors.Is(err, want) {
		h.t.Errorf("%+v: %v, want %v", c, err, want)
	}
	return a.Result
}

// writesWithLease returns a put, a batch and a transaction, by the key that gets lease 1.
func writesWithLease() map[string]shard.Command {
	single, batch, transaction := put("\x02c", "1"), puts(1, "1", "c", "d"), puts(1, "1", "c", "g")
	single.Lease, batch.Then[1].Lease, transaction.Then[1].Lease = 1, 1, 1
	return map[string]shard.Command{"c": single, "d": batch, "g": transaction}
}

func TestLeaseEndsDuringTheAllocation(t *testing.T) {
	for key, c := range writesWithLease() {
		h := newPutLeasesTest(t)
		h.revisions.held = true
		a := h.send(target(7), c)
		h.settleAll(time.Millisecond)
		h.alive, h.revisions.held = 0, false
		h.revisions.release(t)
		h.settleAll(time.Second)
		if err := a.response(t).Err; !errors.Is(err, shard.ErrLeaseNotFound) {
			t.Errorf("%s: %v", key, err)
		}
		h.expectContent("")
		h.checkIdle()
	}
}

func TestRetryAfterTheLeaseHasEnded(t *testing.T) {
	for key, c := range writesWithLease() {
		h := newPutLeasesTest(t)
		h.revisions.next = 4
		first := h.expect(c, nil)
		h.alive, c.Retry = 0, true
		if again := h.expect(c, nil); again.Revision != first.Revision {
			t.Errorf("%s: %+v, then %+v", key, first, again)
		}
		h.expectKeyMeta(key, shard.KeyMeta{CreateRevision: 5, Version: 1, Lease: 1})
	}
}

func TestOnlyTheChosenListNeedsItsLeases(t *testing.T) {
	for _, key := range []string{"d", "g"} {
		for _, x := range []struct {
			compare         shard.CompareKind
			then, otherwise shard.LeaseID
			want            error
		}{{shard.CompareAbsent, 1, 2, nil}, {shard.CompareAbsent, 2, 1, shard.ErrLeaseNotFound}, {shard.ComparePresent, 2, 1, nil}, {shard.ComparePresent, 1, 2, shard.ErrLeaseNotFound}} {
			c := puts(1, "1", "c", key)
			c.Compares, c.Else = []shard.Compare{{Kind: x.compare, Key: c.Then[1].Key}}, slices.Clone(c.Then)
			c.Then[1].Lease, c.Else[1].Lease = x.then, x.otherwise
			newPutLeasesTest(t).expect(c, x.want)
		}
	}
}

// The writes of an allocation share one check. If it fails, those without leases go on.
func TestLeasesCannotBeChecked(t *testing.T) {
	h := newPutLeasesTest(t)
	h.err = shard.ErrUnavailable
	var leased []*answer
	h.sendTogether(h.groups[0], func() {
		leased = append(leased, h.send(target(7), writesWithLease()["c"]), h.send(target(7), writesWithLease()["d"]))
		h.send(target(7), put("\x02e", "1"))
	})
	h.settleAll(time.Millisecond)
	for _, a := range leased {
		if err := a.response(t).Err; !errors.Is(err, shard.ErrNoRevision) || h.calls != 1 {
			t.Errorf("%v after %d checks", err, h.calls)
		}
	}
	h.expect(writesWithLease()["g"], shard.ErrNoRevision)
	h.expectContent("e=1 ")
	h.checkIdle()
}

// Only keys that still have the ended lease are deleted, in the anchor's shard and in others.
func TestDeleteLeased(t *testing.T) {
	h := newPutLeasesTest(t)
	sequence := uint64(0)
	write := func(lease shard.LeaseID, keys ...string) shard.Revision {
		sequence++
		c := puts(sequence, "1", keys...)
		for i := range c.Then {
			c.Then[i].Lease = lease
		}
		h.alive = lease
		return h.expect(c, nil).Revision
	}
	keys := []string{"b", "c", "d", "e", "g", "h", "i", "j"}
	write(1, keys...)
	write(2, "b", "g")
	ended := write(0, "c", "h")
	write(1, "d", "i") // the ID was granted again
	c := shard.Command{Kind: shard.KindBatch, Op: shard.OpID{Session: 2, Sequence: 1}}
	for _, key := range append(keys, "never written") {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindDeleteLeased, Key: []byte("\x02" + key), Lease: 1, Revision: ended})
	}
	var refused answer
	var invalid *shard.InvalidError
	if h.store.Execute(request(target(7), c), refused.take); !errors.As(refused.Err, &invalid) {
		t.Errorf("from a client: %v", refused.Err)
	}
	for _, c.Retry = range []bool{false, true} {
		var counts []uint64
		for _, res := range h.expect(c, nil).Results {
			counts = append(counts, res.Count)
		}
		if !slices.Equal(counts, []uint64{0, 0, 0, 1, 0, 0, 0, 1, 0}) {
			t.Errorf("retry %v: %v", c.Retry, counts)
		}
	}
	h.expectContent("b=1 c=1 d=1 g=1 h=1 i=1 ")
}

// Leases that are known to be alive at the last revision of an allocation are not asked for.
func TestKnownLeasesTakeNoQuestion(t *testing.T) {
	h := newPutLeasesTest(t)
	h.revisions.next = 4
	known := shard.Revision(5)
	h.store.cfg.LeasesKnownAlive = func(_ []shard.LeaseID, allocated shard.Revision) bool { return allocated <= known }
	c := writesWithLease()["c"]
	c.Retry = true // which spares it the early check
	if res := h.expect(c, nil); res.Revision != known || h.calls != 0 {
		t.Errorf("%+v after %d questions", res, h.calls)
	}
	h.alive = 0
	c.Key, c.Op.Sequence = []byte("\x02d"), c.Op.Sequence+1
	h.expect(c, shard.ErrLeaseNotFound)
}

// watchedLeases is the LeaseRights of a putLeasesTest whose leases have verdicts, so that no answer is remembered.
type watchedLeases struct {
	*putLeasesTest
	ended bool // some lease, or a check has begun
}

func (watchedLeases) MayAttach(_ string, _ []shard.LeaseID, done func(error)) { done(nil) }

func (l watchedLeases) Attaching(ids []shard.LeaseID, _ []shard.LeasedKey, done func([]shard.LeaseID, error)) {
	l.Dead(ids, done)
}

func (l watchedLeases) AttachingAs(user string, keys []shard.LeasedKey, done func(bool, error)) {
	if user != "alice" {
		done(false, &shard.DeniedError{})
		return
	}
	l.Dead([]shard.LeaseID{keys[0].Lease}, func(dead []shard.LeaseID, err error) { done(len(dead) == 0, err) })
}

// knowingRevisions has got a revision before the test's first put.
type knowingRevisions struct{ RevisionClient }

func (knowingRevisions) NewestKnown() shard.Revision { return 4 }

func (l watchedLeases) NoLeaseEnded(first, last shard.Revision) bool {
	return !l.ended && first == 4 && last == 5
}

func (watchedLeases) OnlyWatched([]shard.LeaseID, shard.Revision) bool { return true }

func TestPutNamesItsKeyOnce(t *testing.T) {
	for _, x := range []struct {
		retry, ended bool
		questions    int
	}{{false, false, 1}, {false, true, 2}, {true, false, 1}} { // a retry has no early check
		h := newPutLeasesTest(t)
		h.revisions.next, h.store.cfg.Revisions = 4, knowingRevisions{h.revisions}
		h.store.cfg.ChecksLeaseRights, h.store.cfg.LeaseRights = func() bool { return true }, watchedLeases{h, x.ended}
		c := writesWithLease()["c"]
		c.Retry = x.retry
		if h.expect(c, nil); h.calls != x.questions {
			t.Errorf("%+v: %d questions", x, h.calls)
		}
	}
}

// A node passes the write on. This leader has not heard yet that authentication is enabled.
func TestUsersWriteAsksTheLessorOnce(t *testing.T) {
	for key, c := range writesWithLease() {
		for _, x := range []struct {
			user      string
			alive     shard.LeaseID
			want      error
			questions int
		}{{"alice", 1, nil, 1}, {"alice", 0, shard.ErrLeaseNotFound, 1}, {"eve", 1, shard.ErrDenied, 0}} {
			h := newPutLeasesTest(t)
			h.alive, h.revisions.next, h.store.cfg.Revisions = x.alive, 4, knowingRevisions{h.revisions}
			h.store.cfg.LeaseRights = watchedLeases{putLeasesTest: h}
			node, err := h.store.OpenStream(2, 1, true)
			if err != nil {
				t.Fatal(err)
			}
			a, q := new(answer), request(target(7), c)
			q.User = x.user
			node.Execute(q, a.to(t, q.ID))
			h.settleAll(time.Second)
			if err := a.response(t).Err; !errors.Is(err, x.want) || h.calls != x.questions {
				t.Errorf("%s, %+v: %v after %d questions", key, x, err, h.calls)
			}
		}
	}
}

// withoutUsers is the LeaseRights of a testStore. It notes the keys that puts name, and asks the store's Leases.
type withoutUsers struct {
	LeaseRights
	store *testStore
}

func (l withoutUsers) Attaching(ids []shard.LeaseID, keys []shard.LeasedKey, done func([]shard.LeaseID, error)) {
	for _, k := range keys {
		l.store.namedKeys = append(l.store.namedKeys, string(k.Key[1:]))
	}
	l.store.store.cfg.Leases.Dead(ids, done)
}

func (withoutUsers) NoLeaseEnded(_, _ shard.Revision) bool { return false }

func (withoutUsers) OnlyWatched([]shard.LeaseID, shard.Revision) bool { return false }

// listedLeases is withoutUsers after an earlier put has found the leases alive, and with lists of their keys.
type listedLeases struct{ LeaseRights }

func (listedLeases) OnlyWatched([]shard.LeaseID, shard.Revision) bool { return true }

func TestPutThatWouldWaitOnlyForAListEndsIt(t *testing.T) {
	for _, checksRights := range []bool{false, true} {
		h := newPutLeasesTest(t)
		h.store.cfg.LeaseRights = listedLeases{h.store.cfg.LeaseRights}
		h.store.cfg.ChecksLeaseRights = func() bool { return checksRights }
		c := writesWithLease()["c"]
		c.Retry = true // which spares it the early check
		if h.expect(c, nil); h.calls != 1 || (len(h.namedKeys) > 0) != checksRights {
			t.Errorf("rights are checked: %v; %d questions name %q", checksRights, h.calls, h.namedKeys)
		}
	}
}

// The lessor looks for the keys of a small lease only under these names.
func TestPutNamesTheKeyThatItStores(t *testing.T) {
	for key, c := range writesWithLease() {
		h := newPutLeasesTest(t)
		if h.expect(c, nil); !slices.Equal(slices.Compact(h.namedKeys), []string{key}) {
			t.Errorf("the put of %q names %q", key, h.namedKeys)
		}
	}
}
