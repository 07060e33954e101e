package replica

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// mergeTest is node 1 of three. It leads shard 7 over [b, m) and shard 8 over [m, t). It is the router, too, and the other nodes
// answer what node 1 does.
type mergeTest struct {
	*testStore
	left, right *fakeGroup
	lagging     shard.NodeID    // is never ready
	down        shard.NodeID    // does not answer
	withheld    shard.Kind      // commands of this kind are delayed, and their sender gets an error
	late        []shard.Command // those commands
	stalled     *fakeGroup      // commits nothing
}

func newMergeTest(t *testing.T) *mergeTest {
	h := &mergeTest{}
	h.testStore = newTestStore(t, func(c *Config) {
		c.Router, c.Counts = h, CountConfig{SegmentKeys: segmentKeys, Mismatch: func(err error) { t.Error(err) }}
	})
	h.store.cfg.Shards = localShards{h.testStore}
	add := func(s *storage.ReplicaState) *fakeGroup {
		d := &s.Descriptor
		d.Mergeable, d.NextReplica = true, 4
		d.Replicas = append(d.Replicas, shard.Replica{ID: 2, Node: 2, Role: shard.Voter}, shard.Replica{ID: 3, Node: 3, Role: shard.Voter})
		_, g := h.addReplica(d.ID, s)
		g.lead(term)
		return g
	}
	h.left, h.right = add(stateInMerge(7, "b", "m", shard.NoMerge, shard.MergeID{})), add(stateInMerge(8, "m", "t", shard.NoMerge, shard.MergeID{}))
	return h
}

func (g *fakeGroup) replica() *Replica { return g.machine.(stateMachine).Replica }

func (g *fakeGroup) target() shard.Target {
	return shard.Target{Shard: g.id, EpochVersion: g.replica().descriptor.Load().Epoch.Version, Replica: 1, Term: g.term}
}

// DoWith implements Router.
func (h *mergeTest) DoWith(c shard.Command, o router.Options, done func(shard.Result, error)) func() {
	switch {
	case c.Kind == h.withheld:
		h.late = append(h.late, c)
		h.env.AfterFunc(o.Timeout, h.env, func() { done(shard.Result{}, shard.ErrUndetermined) })
	case o.Node != 0 && o.Node == h.down:
		done(shard.Result{}, shard.ErrUnavailable)
	case o.Node != 0 && o.Node == h.lagging:
		done(shard.Result{}, nil)
	default:
		h.store.ExecuteTrusted(request(h.right.target(), c), func(p shard.Response) { done(p.Result.Clone(), p.Err) })
	}
	return func() {}
}

// run lets time pass until over returns true, and at most for a duration. It applies and confirms what the groups are given.
func (h *mergeTest) run(d time.Duration, over func() bool) {
	for end := h.env.Now() + d; h.env.Now() < end && !over(); h.env.Advance(5 * time.Millisecond) {
		for _, g := range []*fakeGroup{h.left, h.right} {
			if g.runTurns(); g != h.stalled && len(g.proposals) > 0 {
				g.apply(h.t)
			}
			g.confirm(nil)
		}
	}
}

func (h *mergeTest) pass(d time.Duration) { h.run(d, func() bool { return false }) }

// await returns a response, which may take as long as an abort.
func (h *mergeTest) await(a *answer) shard.Response {
	h.t.Helper()
	h.run(3*mergeTimeout, func() bool { return a.times > 0 })
	return a.response(h.t)
}

func (h *mergeTest) do(g *fakeGroup, c shard.Command) shard.Response {
	h.t.Helper()
	return h.await(h.send(g.target(), c))
}

func (h *mergeTest) mergeCommand() shard.Command {
	return shard.NewMerge(h.left.replica().descriptor.Load(), h.right.replica().descriptor.Load())
}

func (h *mergeTest) requestMerge() *answer { return h.send(h.left.target(), h.mergeCommand()) }

// phases returns those of left and right.
func (h *mergeTest) phases() string {
	return h.left.replica().descriptor.Load().Merge.Phase.String() + " " + h.right.replica().descriptor.Load().Merge.Phase.String()
}

func (h *mergeTest) expectPhases(want string) {
	h.t.Helper()
	if got := h.phases(); got != want {
		h.t.Fatalf("the phases are %q, want %q", got, want)
	}
}

// freeze begins a merge that waits for node 3.
func (h *mergeTest) freeze() *answer {
	h.t.Helper()
	h.lagging = 3
	a := h.requestMerge()
	h.run(mergeTimeout, func() bool { return h.phases() == "open frozen" })
	h.expectPhases("open frozen")
	return a
}

func (h *mergeTest) expectMerged(a *answer) {
	h.t.Helper()
	p := h.await(a)
	if d, _ := shard.DecodeReplicatedDescriptor(p.Result.Value); p.Err != nil || string(d.Span.End) != "\x02t" {
		h.t.Fatalf("merged %+v, %v", d, p.Err)
	}
}

// expectRefused checks that both shards are as they were.
func (h *mergeTest) expectRefused(a *answer, reason string) {
	h.t.Helper()
	if err := h.await(a).Err; !errors.As(err, new(*shard.NotReadyError)) || !strings.Contains(err.Error(), reason) {
		h.t.Fatalf("got %v, want %q", err, reason)
	}
	h.expectPhases("none none")
}

func TestMergedShardHasTheKeysOfBoth(t *testing.T) {
	h := newMergeTest(t)
	for _, suffix := range []string{"1", "2", "3", "3"} {
		h.do(h.left, put("\x02c"+suffix, "v"))
		h.do(h.right, put("\x02n"+suffix, "v"))
	}
	count := scan("\x02b", "\x02t")
	count.CountOnly = true
	h.do(h.left, count)
	h.left.replica().Count()

	c := h.mergeCommand()
	first, joined := h.send(h.left.target(), c), h.send(h.left.target(), c)
	h.expectMerged(first)
	h.expectMerged(joined)
	h.expectMerged(h.send(h.left.target(), c))
	walked := h.store.Stats().KeysWalked
	if p := h.do(h.left, count); p.Err != nil || p.Result.Count != 6 || h.store.Stats().KeysWalked != walked {
		t.Errorf("the index has not counted the keys: %+v", p)
	}
	estimated, _ := h.left.replica().Estimate()
	h.left.replica().Count()
	if counted, _ := h.left.replica().Estimate(); estimated != 6 || counted != 6 {
		t.Errorf("estimated %d keys, and counted %d", estimated, counted)
	}
	h.checkIdle()
}

func TestFrozenShardServesNothing(t *testing.T) {
	h := newMergeTest(t)
	written := h.do(h.right, put("\x02n", "v")).Result.Revision
	h.revisions.held = true
	admitted := h.send(h.right.target(), put("\x02n", "late"))
	h.freeze()
	h.revisions.release(t)
	atAnyReplica := at(written, get("\x02n"))
	atAnyReplica.AnyReplica = true
	answers := []*answer{admitted}
	for _, c := range []shard.Command{put("\x02n", "v"), get("\x02n"), scan("\x02m", "\x02t"), at(written, get("\x02n")), atAnyReplica} {
		answers = append(answers, h.send(h.right.target(), c))
	}
	for i, a := range answers {
		if p := h.await(a); p.Err != shard.ErrBusy {
			t.Errorf("request %d: %+v", i, p)
		}
	}
}

func TestCommitWaitsForEveryNode(t *testing.T) {
	h := newMergeTest(t)
	h.expectRefused(h.freeze(), "the merge was aborted, because node 3 was not ready within 2s")
	a := h.freeze()
	h.lagging = 0
	h.expectMerged(a)
}

func TestNothingIsFrozenForADeadNode(t *testing.T) {
	h := newMergeTest(t)
	h.down = 2
	h.expectRefused(h.requestMerge(), "node 2 does not answer")
	if h.left.index != 10 || h.right.index != 10 {
		t.Error("a log has an entry")
	}
}

func TestReadyIsDurable(t *testing.T) {
	h, _, _ := newPinnedStore(t)
	b := h.engine.NewBatch()
	b.PutTombstone(9, storage.Tombstone{NextReplica: 1}) // stands for the freeze
	if err := h.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	before, synced := h.engine.SyncedPosition(), false
	question := shard.Command{Kind: shard.KindMergeReady, Key: []byte("\x02m"), Merge: &shard.MergeCommand{ID: pinningMerge, Right: shard.Descriptor{ID: 8}}}
	h.store.ExecuteTrusted(request(shard.Target{}, question), func(p shard.Response) { synced = p.Result.Found && h.engine.SyncedPosition() > before })
	if h.env.Advance(time.Second); !synced {
		t.Error("the node was not ready, or said so before a sync")
	}
}

func TestTwoMergesAtOnce(t *testing.T) {
	h := newMergeTest(t)
	first := h.freeze()
	if err := h.await(h.requestMerge()).Err; err == nil || !strings.Contains(err.Error(), "another merge has not ended") {
		t.Errorf("the second: %v", err)
	}
	h.lagging = 0
	h.expectMerged(first)
}

func TestFreezeWaitsForTransactions(t *testing.T) {
	h := newMergeTest(t)
	part := prepare(1, "\x02z", shard.Command{Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02n")}}})
	h.do(h.right, part)
	h.expectRefused(h.requestMerge(), "shard 8 refuses: a transaction over several shards has not ended")

	a := h.requestMerge()
	h.pass(drainWaitMax / 2)
	if err := h.do(h.right, prepare(2, "\x02z", shard.Command{Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02o")}}})).Err; err != shard.ErrConflict {
		t.Errorf("another transaction: %v", err)
	}
	h.do(h.right, shard.Command{Kind: shard.KindResolve, Key: []byte("\x02n"), Transaction: part.Transaction})
	h.expectMerged(a)
}

func TestNewLeaderAbortsAnOpenMerge(t *testing.T) {
	h := newMergeTest(t)
	c := h.mergeCommand()
	first := h.freeze()
	h.lagging = 0
	h.left.machine.LeaderChanged(raftgroup.Leadership{Term: term + 1})
	h.left.lead(term + 2)
	h.withheld = shard.KindThaw
	if err := h.await(first).Err; !errors.As(err, new(*shard.NotLeaderError)) {
		t.Errorf("the first leader answers %v", err)
	}
	if err := h.do(h.left, c).Err; err == nil || !strings.Contains(err.Error(), "its leader has changed") {
		t.Errorf("the next one answers %v", err)
	}
	h.pass(2 * mergeTimeout)
	h.expectPhases("aborted frozen")
	h.withheld = 0
	h.pass(2 * mergeTimeout)
	h.expectPhases("none none")
}

// The commit is in left's log, and gets its majority late.
func TestOnlyAnAppliedAbortThaws(t *testing.T) {
	h := newMergeTest(t)
	a := h.freeze()
	h.lagging, h.stalled = 0, h.left
	h.pass(3 * mergeTimeout)
	h.expectPhases("open frozen")
	h.stalled = nil
	h.expectMerged(a)
}

func TestLateFreezeAfterThaw(t *testing.T) {
	h := newMergeTest(t)
	h.withheld = shard.KindFreeze
	h.expectRefused(h.requestMerge(), "shard 8 could not be frozen")
	if err := h.do(h.right, h.late[0]).Err; err == nil {
		t.Error("the late freeze succeeds")
	}
	h.expectPhases("none none")
}

func TestLateThawInNextMerge(t *testing.T) {
	h := newMergeTest(t)
	a := h.freeze()
	thaw := h.left.replica().descriptor.Load().MergeStep(shard.KindThaw)
	h.expectRefused(a, "was not ready")
	a = h.freeze()
	if err := h.do(h.right, thaw).Err; err != nil {
		t.Errorf("the late thaw: %v", err)
	}
	h.expectPhases("open frozen")
	h.lagging = 0
	h.expectMerged(a)
}

// heldLocation keeps the callback of Locate.
type heldLocation struct {
	localShards
	done func([]shard.Span, error)
}

func (l *heldLocation) Locate(_ []shard.KeyRange, _ time.Duration, done func([]shard.Span, error)) {
	l.done = done
}

// The other shard of a transaction turns out to be the coordinator's own.
func TestMergeOvertakesACoordinator(t *testing.T) {
	h := newMergeTest(t)
	location := &heldLocation{localShards: localShards{h.testStore}}
	h.store.cfg.Shards = location
	a := h.send(h.left.target(), shard.Command{Kind: shard.KindBatch, Op: shard.OpID{Session: 1, Sequence: 1},
		Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02c")}, {Kind: shard.KindPut, Key: []byte("\x02n")}}})
	h.expectMerged(h.requestMerge())
	location.done([]shard.Span{h.left.replica().descriptor.Load().Span}, nil)
	h.pass(50 * time.Millisecond)
	if err := a.response(t).Err; !errors.As(err, new(*shard.WrongShardError)) || h.left.replica().parts.Load() != nil {
		t.Errorf("%v, with parts %v", err, h.left.replica().parts.Load())
	}
}

// The merge of an earlier leader is found open while a request waits for the nodes, which keeps a second run from beginning.
func TestRefusedRequestLeavesNoMergeOpen(t *testing.T) {
	h := newMergeTest(t)
	h.withheld = shard.KindMergeReady
	c := h.mergeCommand()
	a := h.requestMerge()
	h.pass(mergeTimeout / 2)
	h.left.addToLog(t, 0, shard.Command{Kind: shard.KindBeginMerge, Merge: c.Merge})
	h.do(h.right, shard.Command{Kind: shard.KindFreeze, Key: c.Merge.Right.Span.Start, Merge: c.Merge})
	h.expectPhases("open frozen")
	h.await(a)
	h.pass(mergeTimeout)
	h.expectPhases("none none")
}

// Left was written long ago, and right's GC threshold is above that.
func TestPagedScanAcrossMerge(t *testing.T) {
	h := newMergeTest(t)
	h.do(h.left, put("\x02c", "v"))
	h.do(h.left, put("\x02d", "v"))
	h.right.addToLog(t, 0, shard.Command{Kind: shard.KindSetGCThreshold, Revision: h.do(h.right, put("\x02n", "v")).Result.Revision})
	page := scan("\x02b", "\x02m")
	whole := page
	whole.Revision = h.do(h.left, whole).Result.Revision
	page.Limit = 1
	first := h.do(h.left, page).Result
	h.expectMerged(h.requestMerge())
	page.Start, page.Revision = first.Resume, first.Revision
	if p := h.do(h.left, page); p.Err != nil || len(p.Result.Rows) != 1 {
		t.Errorf("the second page, at revision %d: %+v", page.Revision, p)
	}
	if p := h.do(h.left, whole); p.Err != nil || len(p.Result.Rows) != 2 {
		t.Errorf("a scan of one page, repeated at revision %d: %+v", whole.Revision, p)
	}
}
