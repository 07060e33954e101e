package replica

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/shard/shardevent"
	"github.com/kiloraft/kiloraft/storage"
)

// atOnce is an env.Queue that runs a step before Submit returns.
type atOnce struct{}

func (atOnce) Submit(step func()) { step() }

// fakeRevisions is a RevisionClient that answers at once, or if held when the test calls release.
type fakeRevisions struct {
	mu          sync.Mutex
	next        shard.Revision
	newest      shard.Revision // that an answer has named
	held        bool
	fail        error
	allocations []allocation

	usesLease bool               // the oracle's lease confirms writes, so they have no arrival
	rollCalls uint64             // that were sent; each Allocate, Newest and Confirm sends one
	observe   func(a allocation) // sees each allocation when it is asked for; may be nil

	highest    shard.Revision // allocated by others, if above next
	holdChecks bool
	checks     []func()
	checkError error
	checked    []shard.Revision
}

type allocation struct {
	n    int
	done func(shard.Revision, error)

	floor   shard.Revision
	arrival rollcall.Arrival
}

// Compact answers as if other nodes kept the compacted revision above all writes of this one.
func (x *fakeRevisions) Compact(_ shard.Revision, done func(shard.Revision, error)) {
	done(shard.MaxRevision, nil)
}

func (x *fakeRevisions) NewestKnown() shard.Revision {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.newest
}

func (x *fakeRevisions) Allocate(n int, done func(shard.Revision, error)) {
	x.mu.Lock()
	x.rollCalls++
	x.mu.Unlock()
	x.ask(allocation{n: n, done: done})
}

func (x *fakeRevisions) Newest(done func(shard.Revision, error)) {
	x.Allocate(0, func(first shard.Revision, err error) { done(max(first, 1)-1, err) })
}

func (x *fakeRevisions) Confirm(done func(error)) {
	x.Newest(func(_ shard.Revision, err error) { done(err) })
}

func (x *fakeRevisions) Arrive(v shard.Voucher) rollcall.Arrival {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.usesLease:
		return rollcall.Arrival{}
	case v.Epoch != 0:
		return rollcall.Vouched(v)
	}
	return rollcall.Arrival{Call: x.rollCalls + 1}
}

func (x *fakeRevisions) AllocateArrived(n int, floor shard.Revision, a rollcall.Arrival,
	done func(shard.Revision, error)) {
	x.ask(allocation{n: n, done: done, floor: floor, arrival: a})
}

func (x *fakeRevisions) ask(d allocation) {
	if x.observe != nil {
		x.observe(d)
	}
	x.mu.Lock()
	if x.held {
		x.allocations = append(x.allocations, d)
		x.mu.Unlock()
		return
	}
	x.mu.Unlock()
	x.answer(d)
}

func (x *fakeRevisions) answer(d allocation) {
	x.mu.Lock()
	first, err := x.next+1, x.fail
	if err != nil {
		first = 0
	} else {
		x.next += shard.Revision(d.n)
		x.newest = max(x.newest, x.next)
	}
	x.mu.Unlock()
	d.done(first, err)
}

func (x *fakeRevisions) IsAllocated(r shard.Revision, done func(bool, error)) {
	answer := func() {
		x.mu.Lock()
		known, err := r <= max(x.next, x.highest), x.checkError
		if known && err == nil {
			x.newest = max(x.newest, r)
		}
		x.mu.Unlock()
		done(known && err == nil, err)
	}
	x.mu.Lock()
	x.checked = append(x.checked, r)
	held := x.holdChecks
	if held {
		x.checks = append(x.checks, answer)
	}
	x.mu.Unlock()
	if !held {
		answer()
	}
}

// release answers the oldest allocation that is held.
func (x *fakeRevisions) release(t testing.TB) {
	t.Helper()
	x.mu.Lock()
	if len(x.allocations) == 0 {
		x.mu.Unlock()
		t.Fatal("no allocation is in flight")
	}
	d := x.allocations[0]
	x.allocations = x.allocations[1:]
	x.mu.Unlock()
	x.answer(d)
}

// fakeGroup keeps proposals, reads and turns until the test calls apply, confirm or runTurns.
type fakeGroup struct {
	s       *testStore
	settled bool // what IsSettled returns

	mu           sync.Mutex
	machine      raftgroup.Machine
	id           shard.ID
	index, term  uint64
	proposals    []*raftgroup.Proposal
	reads        []raftgroup.ReadRequest
	refusal      error
	full         bool // of reads
	changes      []change
	turnRequests []turnRequest
	revisions    []shard.Revision // of all applied, in order of the log
}

type change struct {
	term uint64
	m    shard.MembershipChange
	done func(error)
}

func (g *fakeGroup) Propose(p *raftgroup.Proposal) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refusal != nil {
		return g.refusal
	}
	g.proposals = append(g.proposals, p)
	return nil
}

func (g *fakeGroup) Read(r raftgroup.ReadRequest) error {
	if g.full {
		return shard.ErrBusy
	}
	return g.Confirm(r)
}

func (g *fakeGroup) Confirm(r raftgroup.ReadRequest) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refusal != nil {
		return g.refusal
	}
	g.reads = append(g.reads, r)
	return nil
}

func (g *fakeGroup) ProposeMembership(term uint64, m shard.MembershipChange, done func(error)) {
	g.changes = append(g.changes, change{term, m, done})
}

// turnRequest is a call of Turn.
type turnRequest struct {
	run       func()
	abandoned func(error)
}

func (g *fakeGroup) ApplyUpTo(raftgroup.Position) {}

func (g *fakeGroup) LastAppended() uint64 { return 0 }

func (g *fakeGroup) ConfirmSettled(_ uint64, _ shard.Revision, done func(shard.Revision)) {
	if g.settled {
		done(shard.MaxRevision)
	} else {
		done(0)
	}
}

func (g *fakeGroup) RunOnTurn(run func(), abandoned func(error)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.turnRequests = append(g.turnRequests, turnRequest{run, abandoned})
}

// runTurns runs the functions that were passed to Turn, and returns their number.
func (g *fakeGroup) runTurns() int {
	g.mu.Lock()
	controls := g.turnRequests
	g.turnRequests = nil
	g.mu.Unlock()
	for _, c := range controls {
		c.run()
	}
	return len(controls)
}

// apply commits and applies all proposals in one entry, and returns their number.
func (g *fakeGroup) apply(t testing.TB) int {
	t.Helper()
	g.mu.Lock()
	proposals := g.proposals
	g.proposals = nil
	g.mu.Unlock()
	b := g.s.engine.NewBatch()
	g.index++
	at := raftgroup.Position{Index: g.index, Term: g.term}
	type outcome struct {
		res raftgroup.Result
		err error
	}
	var outcomes []outcome
	for _, p := range proposals {
		if p.Cancelled.Load() {
			outcomes = append(outcomes, outcome{err: shard.ErrDropped})
			continue
		}
		if p.Term != g.term {
			outcomes = append(outcomes, outcome{err: &shard.NotLeaderError{Shard: g.id}})
			continue
		}
		res, err := g.machine.Apply(b, at, slices.Concat(p.Header, p.Body))
		if err != nil {
			t.Fatal(err)
		}
		if res.Revision != 0 {
			g.revisions = append(g.revisions, res.Revision)
		}
		outcomes = append(outcomes, outcome{res: res})
	}
	g.machine.EndApply(b, at)
	if err := g.s.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	g.machine.Published()
	for i, p := range proposals {
		p.Done(outcomes[i].res, outcomes[i].err)
	}
	return len(proposals)
}

// applyAll applies entries until nothing more is proposed.
func (g *fakeGroup) applyAll(t testing.TB) {
	t.Helper()
	for g.apply(t) > 0 {
	}
}

// confirm confirms the reads that wait.
func (g *fakeGroup) confirm(err error) {
	g.mu.Lock()
	reads := g.reads
	g.reads = nil
	g.mu.Unlock()
	g.machine.Confirmed(reads, err)
	clear(reads) // the slice is the group's
}

func (g *fakeGroup) lead(term uint64) {
	g.term = term
	g.machine.LeaderChanged(raftgroup.Leadership{Term: term, Leader: 1, Node: 1, Leading: true})
}

// testStore is a store with an engine in memory, and fakes for all else.
type testStore struct {
	t         testing.TB
	engine    *storage.Engine
	env       *envtest.Env
	revisions *fakeRevisions
	store     *Store
	changes   []string // by DescriptorChanged

	namedKeys []string // by puts, to the lessor
}

// newTestStore returns a store at the newest cluster version.
func newTestStore(t testing.TB, adjust ...func(*Config)) *testStore {
	return newTestStoreAt(t, clusterversion.Newest, adjust...)
}

func newTestStoreAt(t testing.TB, version clusterversion.Version, adjust ...func(*Config)) *testStore {
	h := &testStore{t: t, env: envtest.New(1), revisions: &fakeRevisions{}}
	var err error
	h.engine, err = storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: h.env, Simulated: true,
		InitialVersion: version, Fatal: func(err error) { panic(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.engine.Close(); err != nil {
			t.Error(err)
		}
	})
	cfg := nodeConfig(h.env, h.engine, h.revisions, h.env)
	cfg.DescriptorChanged = func(d shard.Descriptor, leading bool, term uint64) {
		h.changes = append(h.changes, fmt.Sprintf("shard %d epoch %v leading %v term %d", d.ID, d.Epoch, leading, term))
	}
	cfg.LeaseRights = withoutUsers{store: h}
	for _, f := range adjust {
		f(&cfg)
	}
	h.env.Advance(time.Second - h.env.Now()) // periodic work is due at round times, and tests count from one
	h.store = NewStore(cfg)
	h.store.previous.pool = atOnce{} // a write is proposed as soon as it has its revision
	h.env.Drain()
	return h
}

// nodeConfig returns the configuration of node 1 in a new cluster that is near and has no users, limits or leases.
// It is replicatest.Config for this package, which that one imports.
func nodeConfig(e env.Env, engine *storage.Engine, revisions RevisionClient, pool env.Queue) Config {
	return Config{
		Node: 1, Env: e, Engine: engine, DiskPool: pool, ScanPool: pool, MaintenancePool: pool, Revisions: revisions,
		Leases: noLeases{}, Oracle: absentOracle{}, Lessor: absent{}, LeaseRights: absent{}, Shards: absent{},
		Router: absent{},

		RoundTrip:    new(retry.RoundTrip),
		OwnWrites:    new(ownwrites.Log),
		Overload:     &overload.Monitor{Now: env.Stopwatch(e)},
		Rates:        ratelimit.New(e.Now, nil),
		HeardPolicy:  policyseq.NewHeard(func() {}),
		Quarantine:   new(quarantine.Set),
		MayBeStandby: new(atomic.Bool),

		Address:           func(n shard.NodeID) string { return fmt.Sprintf("node%d:7400", n) },
		ChecksLeaseRights: func() bool { return false },
		Cutoffs:           func() (Cutoffs, bool) { return Cutoffs{}, true },
		DescriptorChanged: func(shard.Descriptor, bool, uint64) {},
		LeaderChanged:     func(shard.ID, raftgroup.Leadership) {},
		LeasesKnownAlive:  func([]shard.LeaseID, shard.Revision) bool { return false },
		MetaRecovered:     func() bool { return false },
		ShardChanged:      func(shardevent.Event) {},
		MetaWritten:       func(_, _ []byte) {},
		RoutedRevision:    func() shard.Revision { return 0 },
		SendDatagram:      func(shard.NodeID, []byte) bool { return false },
		UnixNow:           func() uint64 { return 0 },
		Vouch:             func(shard.NodeID) {},
	}
}

// absent stands for the parts of a node that a test does not reach. A call panics.
type absent struct {
	Lessor
	LeaseRights
	Shards
	Router
}

// absentOracle is apart from absent, because the lessor has a method Serve, too.
type absentOracle struct{ RevisionOracle }

// noLeases is the Leases of a cluster in which none is alive.
type noLeases struct{}

func (noLeases) Dead(ids []shard.LeaseID, done func([]shard.LeaseID, error)) { done(ids, nil) }

// newTestShard returns a store that leads shard 7 over the user keys [b, m).
func newTestShard(t testing.TB, adjust ...func(*Config)) (*testStore, *Replica, *fakeGroup) {
	h := newTestStore(t, adjust...)
	r, g := h.addShard(7, "\x02b", "\x02m")
	return h, r, g
}

const term = 5

// addShard adds a replica with ID 1 of a shard over [start, end), that leads in term.
func (h *testStore) addShard(id shard.ID, start, end string) (*Replica, *fakeGroup) {
	s := &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: shard.Descriptor{ID: id, Epoch: shard.Epoch{Version: 2, ConfVersion: 1},
		Span:     shard.Span{Start: []byte(start), End: []byte(end)},
		Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}}
	b := h.engine.NewBatch()
	b.PutInitialReplica(1, s)
	if err := h.engine.Commit(b); err != nil {
		h.t.Fatal(err)
	}
	r, g := h.addReplica(id, s)
	g.lead(term)
	h.store.takeOvers.inform(h.store.takeOvers.last.Load()) // as after the next tick of the closed.Tracker
	return r, g
}

// addReplica adds a replica with a given state, or nil for one that is not initialized.
func (h *testStore) addReplica(id shard.ID, s *storage.ReplicaState) (*Replica, *fakeGroup) {
	g := &fakeGroup{s: h, id: id, index: 10, term: term}
	r := h.store.newReplica(g, id, 1, s)
	g.machine = stateMachine{r}
	h.store.replicas.put(r)
	return r, g
}

// receive imports a snapshot of source's shard for replica 1, and does not install it yet.
func (h *testStore) receive(source *testStore, id shard.ID) (*storage.Import, storage.ReplicaState) {
	h.t.Helper()
	snapshot := source.engine.NewSnapshot()
	export, err := snapshot.Export(id)
	if err != nil {
		h.t.Fatal(err)
	}
	received, err := h.engine.NewImport(id, 1)
	if err != nil {
		h.t.Fatal(err)
	}
	for chunk, err := export.Next(); err != io.EOF; chunk, err = export.Next() {
		if err := errors.Join(err, received.Add(chunk)); err != nil {
			h.t.Fatal(err)
		}
	}
	state, err := received.Finish()
	if err := errors.Join(err, export.Close(), snapshot.Close()); err != nil {
		h.t.Fatal(err)
	}
	return received, state
}

// answer is a copy of a request's response, whose slices are valid only during the reply.
type answer struct {
	shard.Response
	mu    sync.Mutex
	times int
}

func (a *answer) take(p shard.Response) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.times++
	p.Result = p.Result.Clone()
	a.Response = p
}

func target(id shard.ID) shard.Target {
	return shard.Target{Shard: id, EpochVersion: 2, Replica: 1, Term: term}
}

var nextRequest uint64

func request(t shard.Target, c shard.Command) shard.Request {
	nextRequest++
	return shard.Request{ID: nextRequest, Target: t, Command: shard.AppendCommand(nil, &c)}
}

// send executes a command and returns where its answer will be.
func (h *testStore) send(t shard.Target, c shard.Command) *answer {
	a := new(answer)
	q := request(t, c)
	h.store.ExecuteTrusted(q, a.to(h.t, q.ID))
	return a
}

// sendTogether lets the writes that send sends share the next entry: they arrive while another
// write, which changes nothing, is in the log.
func (h *testStore) sendTogether(g *fakeGroup, send func()) {
	h.t.Helper()
	start := g.machine.(stateMachine).descriptor.Load().Span.Start
	first := h.send(target(g.id), shard.Command{Kind: shard.KindBatch,
		Compares: []shard.Compare{{Kind: shard.CompareValue, Key: append(slices.Clone(start), 0), Value: []byte("nothing has it")}},
		Then:     []shard.BatchOp{{Kind: shard.KindDelete, Key: start}},
		Else:     []shard.BatchOp{{Kind: shard.KindDeleteIfPresent, Key: append(slices.Clone(start), 0)}}}) // so it is not screened
	send()
	if g.apply(h.t) != 1 {
		h.t.Error("a write is proposed while another one is in the log")
	}
	if p := first.response(h.t); p.Err != nil || p.Result.Found {
		h.t.Errorf("%+v", p)
	}
}

// to returns the reply function of a request.
func (a *answer) to(t testing.TB, id uint64) func(shard.Response) {
	return func(p shard.Response) {
		if p.ID != id {
			t.Errorf("request %d is answered as %d", id, p.ID)
		}
		a.take(p)
	}
}

// stream opens a stream of session 1.
func (h *testStore) stream(number uint64) *Stream {
	h.t.Helper()
	st, err := h.store.OpenStream(1, number, false)
	if err != nil {
		h.t.Fatal(err)
	}
	return st
}

// send executes a command that arrives on a stream.
func (st *Stream) send(t testing.TB, to shard.Target, c shard.Command) *answer {
	a := new(answer)
	q := request(to, c)
	st.Execute(q, a.to(t, q.ID))
	return a
}

// response returns the response, and fails the test unless there was exactly one.
func (a *answer) response(t testing.TB) shard.Response {
	t.Helper()
	if a.times != 1 {
		t.Fatalf("answered %d times: %+v", a.times, a.Response)
	}
	return a.Response
}

func (a *answer) pending(t testing.TB) {
	t.Helper()
	if a.times != 0 {
		t.Fatalf("answered %+v", a.Response)
	}
}

func put(key, value string) shard.Command {
	return shard.Command{Kind: shard.KindPut, Op: shard.OpID{Session: 1, Sequence: 1}, Key: []byte(key), Value: []byte(value)}
}

func get(key string) shard.Command {
	return shard.Command{Kind: shard.KindGet, Key: []byte(key)}
}

func scan(start, end string) shard.Command {
	return shard.Command{Kind: shard.KindScan, Start: []byte(start), End: []byte(end)}
}

// write puts a key and applies the entry.
func (h *testStore) write(g *fakeGroup, key, value string) shard.Response {
	h.t.Helper()
	a := h.send(target(g.id), put(key, value))
	g.apply(h.t)
	return a.response(h.t)
}

// read carries out a read that the group confirms at once.
func (h *testStore) read(g *fakeGroup, c shard.Command) shard.Response {
	h.t.Helper()
	a := h.send(target(g.id), c)
	g.confirm(nil)
	h.env.Drain()
	return a.response(h.t)
}

// checkIdle fails the test if requests are outstanding.
func (h *testStore) checkIdle() {
	h.t.Helper()
	if s := h.store.Stats(); s.Reads != 0 || s.ReadBytes != 0 || s.Writes != 0 || s.WriteBytes != 0 {
		h.t.Errorf("outstanding: %+v", s)
	}
}
