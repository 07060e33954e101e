package lessor

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// Package test/sim tests the lessor in a cluster. Here are the rules that need many leases, or one exact moment.

// world is the environment, the meta shard and the only node of a lessor.
type world struct {
	*routertest.Env
	*Lessor
	number       uint64 // of the term
	follows      bool
	recovered    bool
	gate         *clusterversion.Gate
	paused       time.Duration // by which the clock is ahead of the timers
	confirmDelay time.Duration
	vouchedErr   error

	records    map[string][]byte
	markedAt   map[shard.LeaseID]time.Duration
	writes     int
	writeErr   error
	writeDelay time.Duration

	keys           []shard.LeasedKey // in order
	answering      shard.Span
	slow           []shard.Span
	searches       int
	gets           []shard.Revision // at which keys were read
	pageKeys       int
	holdLaterPages bool

	revision     shard.Revision
	deletes      []int // operations of each transaction
	deleteErr    error
	deleteAnyway bool
	onDelete     func()
	keyDelay     time.Duration // of the answer to a batch, for each of its operations
}

func (w *world) Now() time.Duration { return w.Env.Now() + w.paused }

func newWorld(leasesMax int) *world {
	w := &world{Env: routertest.NewEnv(1), number: 1, records: map[string][]byte{}, markedAt: map[shard.LeaseID]time.Duration{},
		answering: shard.UserSpan(), pageKeys: 4096, revision: 1, onDelete: func() {}}
	w.gate = gateAt(clusterversion.Newest)
	authOff := auth.NewView(&auth.Policy{})
	w.Lessor = New(Config{
		Env: w, Gate: w.gate, KV: w, Logger: slog.Default(), LeasesMax: leasesMax, Newest: w.newest,
		Meta:            func() (Meta, bool) { return w, true },
		Nodes:           func() []shard.NodeID { return []shard.NodeID{1} },
		NewestVouched:   func(_ shard.Voucher, done func(shard.Revision, error)) { done(w.revision, w.vouchedErr) },
		BeforeEnd:       func() {},
		Policy:          func() (*auth.View, bool) { return authOff, true },
		Standby:         func() bool { return false },
		RoleChanges:     new(atomic.Uint64),
		Restore:         func() (none catalog.RestorePhase) { return none },
		ElectionTimeout: func() time.Duration { return time.Second }, // a node's default
		OutageEndedAt:   func() time.Duration { return 0 },
	})
	return w
}

func gateAt(v clusterversion.Version) *clusterversion.Gate {
	return clusterversion.NewGate(clusterversion.State{Newest: clusterversion.Newest, Minimum: v, Active: v})
}

// newest is the node's oracle.
func (w *world) newest(done func(shard.Revision, error)) {
	if w.confirmDelay > 0 {
		w.After(w.confirmDelay, func() { done(w.revision, nil) })
		return
	}
	done(w.revision, nil)
}

func (w *world) Leadership() raftgroup.Leadership {
	return raftgroup.Leadership{Leading: !w.follows, Term: w.number}
}

func (w *world) Recovered() bool { return w.recovered }

func (w *world) Execute(_ uint64, c *shard.Command, done func(shard.Result, error)) {
	res := shard.Result{Revision: w.revision}
	switch {
	case c.Kind.IsWrite() && w.writeErr != nil:
		done(res, w.writeErr)
		return
	case c.Kind == shard.KindPut:
		w.records[string(c.Key)] = c.Value
		w.writes++
		w.paused += w.writeDelay
		if r, _ := decodeRecord(c.Key, c.Value); r.ending {
			w.markedAt[r.id] = w.Now()
		}
	case c.Kind == shard.KindDelete:
		delete(w.records, string(c.Key))
	case c.Kind == shard.KindScan:
		for _, key := range slices.Sorted(maps.Keys(w.records)) {
			if len(res.Rows) == 1000 {
				res.Resume = []byte(key)
				break
			}
			if key >= string(c.Start) {
				res.Rows = append(res.Rows, shard.Row{Key: []byte(key), Value: w.records[key]})
			}
		}
	}
	done(res, nil)
}

// DoWith answers at once, and delivers the answer after a millisecond.
func (w *world) DoWith(c shard.Command, _ router.Options, done func(shard.Result, error)) func() {
	reply := func(res shard.LeaseResult, err error) {
		w.After(time.Millisecond, func() { done(shard.Result{Value: shard.AppendLeaseResult(nil, &res)}, errors.Join(err, c.Check())) })
	}
	switch c.Kind {
	case shard.KindFindLeased:
		if !w.gate.IsActive(c.ClusterVersion()) {
			panic("a search that older nodes cannot decode")
		}
		w.searches++
		w.findLeased(c.Leases, reply)
	case shard.KindGet:
		w.gets = append(w.gets, c.Revision)
		res, err := w.get(c.Key)
		w.After(time.Millisecond, func() { done(res, errors.Join(err, c.Check())) })
	case shard.KindBatch:
		res, err := w.deleteLeased(c.Then), w.deleteErr
		w.After(time.Millisecond+time.Duration(len(c.Then))*w.keyDelay, func() { done(res, err) })
	default:
		if err := w.Serve(w.number, c, shard.Voucher{}, reply); err != nil {
			reply(shard.LeaseResult{}, err)
		}
	}
	return func() {}
}

func (w *world) get(key []byte) (res shard.Result, err error) {
	if !w.answering.Contains(key) {
		return res, shard.ErrUnavailable
	}
	for _, k := range w.keys {
		if bytes.Equal(k.Key, key) {
			res.Found, res.Lease = true, k.Lease
		}
	}
	return res, nil
}

func (w *world) findLeased(q *shard.LeaseRequest, reply func(shard.LeaseResult, error)) {
	if w.holdLaterPages && q.From.Key != nil {
		w.After(tickInterval, func() { w.findLeased(q, reply) })
		return
	}
	res := shard.LeaseResult{Spans: []shard.Span{w.answering}}
	if q.Ending {
		res.SlowSpans = w.slow
	}
	for _, k := range w.keys {
		if !slices.Contains(q.IDs, k.Lease) || k.Compare(q.From) < 0 || !w.answering.Contains(k.Key) {
			continue
		}
		if n := int(q.KeysPerLease); n > 0 && len(res.Keys) >= n && res.Keys[len(res.Keys)-n].Lease == k.Lease {
			continue
		}
		if !q.WithRevisions {
			k.Revision = 0
		}
		if len(res.Keys) == w.pageKeys {
			res.Next = k
			break
		}
		res.Keys = append(res.Keys, k)
	}
	reply(res, nil)
}

func (w *world) deleteLeased(ops []shard.BatchOp) shard.Result {
	if w.deleteErr != nil && !w.deleteAnyway {
		return shard.Result{}
	}
	w.keys = slices.DeleteFunc(w.keys, func(k shard.LeasedKey) bool {
		return slices.ContainsFunc(ops, func(o shard.BatchOp) bool {
			return bytes.Equal(o.Key, k.Key) || o.Lease == k.Lease && o.Revision != 0 && (shard.Span{Start: o.Key, End: o.End}).Contains(k.Key)
		})
	})
	w.revision++
	w.deletes = append(w.deletes, len(ops))
	w.onDelete()
	if w.deleteErr != nil {
		return shard.Result{}
	}
	return shard.Result{Revision: w.revision}
}

var errPending = errors.New("no answer yet")

type answer struct {
	shard.LeaseResult
	err error
}

func (w *world) ask(kind shard.Kind, id shard.LeaseID) *answer {
	return w.serve(shard.Command{Kind: kind, Leases: &shard.LeaseRequest{ID: id, IDs: []shard.LeaseID{id}, From: shard.LeasedKey{Lease: id}}})
}

func (w *world) grant(id shard.LeaseID, ttl time.Duration) {
	w.serve(shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: id, TTL: ttl}})
}

func (w *world) serve(c shard.Command) *answer {
	a := &answer{err: errPending}
	done := func(res shard.LeaseResult, err error) { *a = answer{res, err} }
	if err := w.Serve(w.number, c, shard.Voucher{}, done); err != nil {
		a.err = err
	}
	w.Advance(0)
	return a
}

func (w *world) nextTerm() {
	w.number++
	w.MetaLeaderChanged()
	w.Advance(0)
}

func TestManyLeasesEndAtABoundedRate(t *testing.T) {
	const leases = 2500
	w := newWorld(leases)
	for id := range shard.LeaseID(leases) {
		w.ask(shard.KindGrant, id+1)
	}
	w.nextTerm()
	if a := w.ask(shard.KindGrant, leases+1); a.err != shard.ErrTooManyLeases {
		t.Errorf("one lease too many: %v", a.err)
	}
	if a := w.ask(shard.KindListLeases, 1001); len(a.Leases) != 1000 || a.Leases[0].ID != 1001 || a.Next.Lease != 2001 {
		t.Errorf("a page of %d leases, then %v: %v", len(a.Leases), a.Next, a.err)
	}
	w.Advance(shard.LeaseTTLMin - 1)
	for _, want := range []int64{2500, 1500, 500, 0} {
		if got := w.Stats().Leases; got != want {
			t.Errorf("%d leases at %v, want %d", got, w.Now(), want)
		}
		w.Advance(tickInterval)
	}
	if delete(w.records, string(recordKey(clockID))); w.searches != 3 || w.Pending() > 0 || len(w.records) > 0 {
		t.Errorf("%d searches; %d timers and %d records are left", w.searches, w.Pending(), len(w.records))
	}
}

// Until the mark "ending" is applied, the lease may end or live on. Nobody is promised either.
func TestLeaseWhoseMarkIsProposed(t *testing.T) {
	for _, lost := range []bool{false, true} {
		w := newWorld(0)
		w.ask(shard.KindGrant, 1)
		w.writeErr = shard.ErrUndetermined
		revoke, keepAlive, dead := w.ask(shard.KindRevoke, 1), w.ask(shard.KindKeepAlive, 1), w.ask(shard.KindDeadLeases, 1)
		if keepAlive.err != errPending || dead.err != nil || len(dead.Leases) > 0 || w.searches > 0 {
			t.Fatalf("keep-alive %+v, dead %+v, %d searches", keepAlive, dead, w.searches)
		}
		if w.writeErr = nil; lost {
			w.nextTerm()
		}
		w.Advance(time.Second)
		if lost && (revoke.err != shard.ErrUndetermined || keepAlive.err != errNotLeader || w.ask(shard.KindTimeToLive, 1).err != nil) ||
			!lost && (revoke.err != nil || keepAlive.Leases[0].TTL != 0 || w.Pending() > 0) {
			t.Errorf("lost: %v; revoke %+v, keep-alive %+v, %d timers", lost, revoke, keepAlive, w.Pending())
		}
	}
}

func TestLeaseStaysUntilItsDeletesSucceed(t *testing.T) {
	w := newWorld(0)
	w.keys, w.deleteErr = []shard.LeasedKey{leased("a")}, shard.ErrUndetermined
	w.ask(shard.KindGrant, 1)
	for _, want := range []int{1, 0} {
		w.Advance(time.Minute)
		if delete(w.records, string(recordKey(clockID))); len(w.records) != want || w.Stats().Ending != int64(want) {
			t.Errorf("deletes end with %v: %d records, %+v", w.deleteErr, len(w.records), w.Stats())
		}
		w.deleteErr = nil
	}
}

func TestFloodOfGrantsRefusesNoKeepAlive(t *testing.T) {
	w := newWorld(0)
	w.ask(shard.KindGrant, 1)
	w.ask(shard.KindKeepAlive, 1)
	w.writeErr = shard.ErrBusy
	for range requestBytesMax / requestBytes {
		w.ask(shard.KindGrant, 2)
	}
	if grant, keepAlive := w.ask(shard.KindGrant, 2), w.ask(shard.KindKeepAlive, 1); grant.err != shard.ErrBusy || keepAlive.err != nil {
		t.Errorf("grant: %v, keep-alive: %v", grant.err, keepAlive.err)
	}
	w.Close()
	if w.Advance(time.Second); w.otherBytes.Load() != 0 || w.Pending() > 0 {
		t.Errorf("%d bytes and %d timers are left", w.otherBytes.Load(), w.Pending())
	}
}

func TestFloodOfKeepAlivesRefusesNoWrite(t *testing.T) {
	w := newWorld(0)
	w.ask(shard.KindGrant, 1)
	for w.Serve(w.number, shard.Command{Kind: shard.KindKeepAlive, Leases: &shard.LeaseRequest{}}, shard.Voucher{}, func(shard.LeaseResult, error) {}) == nil {
	}
	if dead := w.ask(shard.KindDeadLeases, 1); dead.err != nil {
		t.Error(dead.err)
	}
}

func TestCallerSharesNoEarlierQuestion(t *testing.T) {
	w := newWorld(0)
	c, ids := NewClient(w), make([]shard.LeaseID, shard.LeaseIDsMax+1)
	for i := range ids {
		ids[i] = shard.LeaseID(i + 1)
	}
	var counts []int
	count := func(dead []shard.LeaseID, _ error) { counts = append(counts, len(dead)) }
	w.ask(shard.KindGrant, 1)
	c.Dead(ids[:1], count)
	w.Advance(0)
	w.ask(shard.KindRevoke, 1)
	c.Dead(ids[:1], count)
	c.Dead(ids, count)
	if w.Advance(time.Second); !slices.Equal(counts, []int{0, 1, len(ids)}) {
		t.Errorf("dead leases: %v", counts)
	}
}

// silentKV never answers, and notes the timeout of the last command.
type silentKV struct{ timeout time.Duration }

func (kv *silentKV) DoWith(_ shard.Command, o router.Options, _ func(shard.Result, error)) func() {
	kv.timeout = o.Timeout
	return func() {}
}

func TestQuestionOutlastsALongElectionTimeout(t *testing.T) {
	kv := &silentKV{}
	c := NewClient(kv)
	c.ElectionTimeout = retry.ElectionTimeout(20 * time.Second)
	if c.Dead([]shard.LeaseID{1}, func([]shard.LeaseID, error) {}); kv.timeout != 43*time.Second {
		t.Errorf("the question has a timeout of %v", kv.timeout)
	}
}

// fakeRevisions has the newest revision, and that of the moment at which a lease last ended.
type fakeRevisions struct{ newest, leaseEnd shard.Revision }

func (r *fakeRevisions) NewestKnown() shard.Revision { return r.newest }

func (r *fakeRevisions) NoLeaseEnded(first, last shard.Revision) bool {
	return r.leaseEnd < first && last <= r.newest
}

func TestKnownAlive(t *testing.T) {
	w, r := newWorld(0), &fakeRevisions{newest: 10}
	w.cfg.BeforeEnd = func() { r.leaseEnd = r.newest }
	c := NewRememberingClient(w, r)
	ask := func(ids ...shard.LeaseID) { c.Dead(ids, func([]shard.LeaseID, error) {}) }
	change := func(kind shard.Kind, id shard.LeaseID) {
		if err := w.Serve(w.number, shard.Command{Kind: kind, Leases: &shard.LeaseRequest{ID: id, TTL: time.Hour}}, shard.Voucher{}, func(shard.LeaseResult, error) {}); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(what string, want bool, ids ...shard.LeaseID) {
		t.Helper()
		w.Advance(time.Second)
		if r.newest++; c.KnownAlive(ids, r.newest) != want {
			t.Errorf("%s: known alive is not %v", what, want)
		}
	}
	for id := range shard.LeaseID(3) {
		change(shard.KindGrant, id+1)
	}
	expect("before a question", false, 1)
	ask(1, 2, 4)
	expect("found alive", true, 1, 2)
	expect("never asked for", false, 1, 3)
	expect("found dead", false, 4)

	// The lease ends between the lessor's answer and its arrival, and more revisions are allocated meanwhile.
	ask(2)
	w.Advance(0)
	change(shard.KindRevoke, 2)
	w.Advance(0)
	r.newest += 5
	expect("ended", false, 2)
	expect("after the end of another", false, 1)
	ask(1)
	expect("found alive again", true, 1)
	expect("with one that has ended", false, 1, 2)

	many := make([]shard.LeaseID, 3*rememberedMax)
	for i := range many {
		many[i] = shard.LeaseID(i + 1)
	}
	if c.remember(many, nil, r.newest); len(c.alive) > rememberedMax {
		t.Errorf("%d leases are remembered", len(c.alive))
	}
}

func TestQuestionWithoutKeysEndsTheQuestionsForAList(t *testing.T) {
	w, r := newWorld(0), &fakeRevisions{newest: 10}
	c := NewRememberingClient(w, r)
	var ids []shard.LeaseID
	grant := shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{TTL: time.Hour}}
	err := w.Serve(w.number, grant, shard.Voucher{}, func(res shard.LeaseResult, _ error) { ids = append(ids, res.Leases[0].ID) })
	if w.Advance(time.Second); err != nil || len(ids) != 1 {
		t.Fatal(ids, err)
	}
	expect := func(when string, known, onlyWatched bool) {
		t.Helper()
		w.Advance(time.Second)
		if c.KnownAlive(ids, r.newest) != known || c.OnlyWatched(ids, r.newest) != onlyWatched {
			t.Errorf("%s: want known alive %v, and only watched %v", when, known, onlyWatched)
		}
	}
	expect("before a question", false, false)
	c.Attaching(ids, []shard.LeasedKey{{Lease: ids[0], Key: []byte("\x02a")}}, func([]shard.LeaseID, error) {})
	expect("after a put has named its key", false, true)
	c.Dead(ids, func([]shard.LeaseID, error) {})
	expect("after a question without keys", true, false)
}
