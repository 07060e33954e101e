package replica

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// transactionTest is a store that leads three shards: 7 with the keys b to f, 8 with f to m, and 9 with m to z.
// It is the router between them, too.
type transactionTest struct {
	*testStore
	groups   []*fakeGroup
	outdated []shard.Span // what Locate returns instead of the shards' spans, if it is set
}

func newTransactionTest(t testing.TB, adjust ...func(*Config)) *transactionTest {
	return newTransactionTestAt(t, clusterversion.Newest, adjust...)
}

func newTransactionTestAt(t testing.TB, version clusterversion.Version, adjust ...func(*Config)) *transactionTest {
	h := &transactionTest{}
	h.testStore = newTestStoreAt(t, version, append(adjust, func(c *Config) { c.Shards = h })...)
	for i, start := range []string{"\x02b", "\x02f", "\x02m"} {
		_, g := h.addShard(shard.ID(7+i), start, []string{"\x02f", "\x02m", "\x02z"}[i])
		h.groups = append(h.groups, g)
	}
	return h
}

// Locate implements Shards.
func (h *transactionTest) Locate(keys []shard.KeyRange, timeout time.Duration, done func([]shard.Span, error)) {
	if h.outdated != nil {
		done(h.outdated, nil)
		return
	}
	localShards{h.testStore}.Locate(keys, timeout, done)
}

// Do implements Shards. It tries again until the shard has a leader, and the leader an answer.
func (h *transactionTest) Do(c shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func()) {
	const pause = 50 * time.Millisecond
	if timeout < pause {
		done(shard.Result{}, shard.ErrUnavailable)
		return func() {}
	}
	h.env.AfterFunc(pause, h.env, func() {
		if r := h.store.replicas.covering(&c); !c.Within(r.descriptor.Load().Span) {
			done(shard.Result{}, shard.ErrSpansShards)
			return
		}
		h.store.do(&c, timeout-pause, done)
	})
	return func() {}
}

// settle lets time pass, and applies and confirms what the groups are given.
func (h *transactionTest) settle(d time.Duration, groups ...*fakeGroup) {
	h.t.Helper()
	const step = 10 * time.Millisecond
	for end := h.env.Now() + d; h.env.Now() < end; h.env.Advance(step) {
		for busy := true; busy; {
			busy = h.env.Drain() > 0
			for _, g := range groups {
				if len(g.proposals) > 0 {
					g.apply(h.t)
					busy = true
				}
				if len(g.reads) > 0 {
					g.confirm(nil)
					busy = true
				}
				busy = g.runTurns() > 0 || busy
			}
		}
	}
}

func (h *transactionTest) settleAll(d time.Duration) {
	h.t.Helper()
	h.settle(d, h.groups...)
}

// puts returns a batch that puts a value at some keys.
func puts(sequence uint64, value string, keys ...string) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Op: shard.OpID{Session: 1, Sequence: sequence}}
	for _, key := range keys {
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: []byte("\x02" + key), Value: []byte(value)})
	}
	return c
}

// deadAttempt returns an attempt whose coordinator is another node, and does nothing more.
func deadAttempt(counter uint64) shard.AttemptID {
	return shard.AttemptID{Counter: counter, Node: 9, Incarnation: 1}
}

// leavePart prepares the share of a dead attempt, which puts its key as a value.
func (h *transactionTest) leavePart(g *fakeGroup, counter uint64, anchor, key string) {
	h.t.Helper()
	a := deadAttempt(counter)
	h.do(g, shard.Command{Kind: shard.KindPrepare, Then: puts(0, key, key).Then,
		Transaction: &shard.Transaction{Attempt: a, Age: a, Anchor: []byte("\x02" + anchor), Op: shard.OpID{Session: 9, Sequence: counter}}})
}

// resolvePart ends a part of a dead attempt. Revision 0 says that there is no decision.
func resolvePart(counter uint64, key string, rev shard.Revision) shard.Command {
	return shard.Command{Kind: shard.KindResolve, Key: []byte("\x02" + key), Revision: rev, Transaction: &shard.Transaction{Attempt: deadAttempt(counter), Held: true}}
}

// addToLog brings a command into the group's log, which its replica has not proposed itself.
func (g *fakeGroup) addToLog(t testing.TB, rev shard.Revision, c shard.Command) {
	version := g.machine.(stateMachine).machine.State().Descriptor.Epoch.Version
	g.proposals = append(g.proposals, &raftgroup.Proposal{Term: g.term, Header: machine.AppendHeader(nil, machine.Header{Revision: rev, EpochVersion: version}),
		Body: shard.AppendCommand(nil, &c), Done: func(res raftgroup.Result, err error) {
			if err := errors.Join(err, res.Err); err != nil {
				t.Error(err)
			}
		}})
}

// content returns what a scan of all shards returns, one after the other.
func (h *transactionTest) content() (s string) {
	h.t.Helper()
	for _, g := range h.groups {
		span := g.machine.(stateMachine).descriptor.Load().Span
		a := h.send(target(g.id), scan(string(span.Start), string(span.End)))
		h.settle(10*time.Millisecond, g)
		for _, row := range a.response(h.t).Result.Rows {
			s += shard.FormatKey(row.Key) + "=" + string(row.Value) + " "
		}
	}
	return s
}

func (h *transactionTest) expectContent(want string) {
	h.t.Helper()
	if got := h.content(); got != want {
		h.t.Errorf("the shards have %q, want %q", got, want)
	}
	for _, g := range h.groups {
		if s := g.machine.(stateMachine).machine.State(); len(s.Parts)+len(s.Decisions) > 0 {
			h.t.Errorf("shard %d still has %d parts and %d decisions", g.id, len(s.Parts), len(s.Decisions))
		}
	}
}

// A prepare that arrives after its transaction was found to be dead leaves a part. It ends like the first one.
func TestLatePrepareAfterFence(t *testing.T) {
	h := newTransactionTest(t)
	for range 2 {
		h.leavePart(h.groups[1], 50, "c", "g")
		h.settleAll(time.Second)
		h.expectContent("")
	}
}

// The leader that coordinates a transaction dies before the decision. Who meets its part waits until the part
// ends without effect.
func TestLeaderLostBetweenPrepareAndDecide(t *testing.T) {
	h := newTransactionTest(t)
	h.leavePart(h.groups[1], 50, "c", "g")
	a := h.send(target(8), put("\x02g", "next"))
	h.settle(time.Second, h.groups[1:]...)
	a.pending(t) // the anchor's shard has to answer first
	h.settleAll(time.Second)
	if err := a.response(t).Err; err != nil {
		t.Error(err)
	}
	h.expectContent("g=next ")
	if s := h.groups[0].machine.(stateMachine).machine.State(); s.Fence != deadAttempt(50) {
		t.Errorf("the fence is %v", s.Fence)
	}
}

// The leader of the anchor's shard loses its leadership while the decision is in the log. It does not know the
// outcome, and leaves the parts to its successor.
func TestLeaderLostWithDecideInLog(t *testing.T) {
	h := newTransactionTest(t)
	anchor := h.groups[0]
	a := h.send(target(7), puts(1, "1", "c", "g"))
	h.settle(10*time.Millisecond, h.groups[1])
	decide := anchor.proposals[0]
	entry := raftgroup.Proposal{Header: slices.Clone(decide.Header), Body: slices.Clone(decide.Body), Done: nothing}
	anchor.proposals = nil
	decide.Done(raftgroup.Result{}, shard.ErrUndetermined)
	if err := a.response(t).Err; !errors.Is(err, shard.ErrUndetermined) {
		t.Errorf("the caller was told %v", err)
	}
	anchor.follow()
	h.settle(10*time.Millisecond, h.groups[1])
	entry.Term = anchor.term
	anchor.proposals = []*raftgroup.Proposal{&entry}
	anchor.apply(t)
	anchor.lead(anchor.term + 1)
	h.settleAll(time.Second)
	h.expectContent("c=1 g=1 ")
}

// A new leader of the anchor's shard goes on with the decisions that it finds.
func TestLeaderLostBeforeResolve(t *testing.T) {
	h := newTransactionTest(t)
	anchor := h.groups[0]
	h.leavePart(h.groups[1], 50, "c", "g")
	anchor.follow()
	c := puts(1, "c", "c")
	c.Kind, c.Transaction = shard.KindDecide, &shard.Transaction{Attempt: deadAttempt(50), Age: deadAttempt(50), Held: true, Parts: [][]byte{[]byte("\x02g")}}
	anchor.addToLog(t, 1, c)
	anchor.apply(t)
	anchor.lead(anchor.term + 1)
	h.settle(partAgeMin/2, h.groups...) // the part's own shard has not asked yet
	if s := h.groups[1].machine.(stateMachine).machine.State(); len(s.Parts) > 0 || s.LastRevision != 1 {
		t.Errorf("%d parts, last revision %d", len(s.Parts), s.LastRevision)
	}
	h.settleAll(time.Second)
	h.expectContent("c=c g=g ")
}

// Two dead transactions hold parts in each other's deciding shard. Asking for the decisions waits for no part.
func TestCrossedAnchorsBothDead(t *testing.T) {
	h := newTransactionTest(t)
	h.leavePart(h.groups[0], 50, "g", "c")
	h.leavePart(h.groups[1], 51, "c", "g")
	h.settleAll(time.Second)
	h.expectContent("")
}

// Each of two transactions has a part where the other one decides. One of them gives way.
func TestTransactionsInACircle(t *testing.T) {
	h := newTransactionTest(t)
	a, b := h.send(target(7), puts(1, "1", "c", "g")), h.send(target(8), puts(2, "2", "g", "c"))
	h.settleAll(time.Second)
	if p, q := a.response(t), b.response(t); p.Err != nil || q.Err != nil || p.Result.Revision == q.Result.Revision {
		t.Errorf("%+v and %+v", p, q)
	}
	if got := h.content(); got != "c=1 g=1 " && got != "c=2 g=2 " {
		t.Errorf("the shards have %q", got)
	}
}

// The decision is the only proof that a transaction was carried out. It is kept for a shard that has no leader
// for longer than the retention.
func TestParticipantAwayPastRetention(t *testing.T) {
	h := newTransactionTest(t, withRetention(time.Second))
	away := h.groups[1]
	a := h.send(target(7), puts(1, "1", "c", "g", "n"))
	away.apply(t)
	away.follow()
	h.settle(2*resolveTimeout, h.groups[0], h.groups[2])
	if err := a.response(t).Err; err != nil {
		t.Error(err)
	}
	h.do(h.groups[0], put("\x02d", "later"))
	h.settle(2*resolveTimeout, h.groups[0], h.groups[2])
	if threshold, _ := h.groups[0].machine.(stateMachine).revisions(); threshold <= a.Result.Revision {
		t.Errorf("GC threshold %d", threshold)
	}
	away.lead(away.term + 1)
	h.settleAll(time.Second)
	h.expectContent("c=1 d=later g=1 n=1 ")
}

// The end of an attempt without effect may arrive after the next attempt has left its part there.
func TestLateEndOfEarlierAttempt(t *testing.T) {
	h := newTransactionTest(t)
	h.leavePart(h.groups[2], 0, "c", "n") // of an older transaction
	a := h.send(target(7), puts(1, "1", "c", "g", "n"))
	h.groups[1].apply(t)
	end := h.groups[1].proposals[0]
	if shard.Kind(end.Body[0]) != shard.KindResolve {
		t.Fatalf("a command of kind %d", end.Body[0])
	}
	late := raftgroup.Proposal{Term: end.Term, Header: slices.Clone(end.Header), Body: slices.Clone(end.Body), Done: nothing}
	h.do(h.groups[2], resolvePart(0, "n", 0))
	h.settle(partAgeMin/2, h.groups[1:]...)
	if len(h.groups[0].proposals) != 1 {
		t.Fatal("the next attempt is not about to be decided")
	}
	h.groups[1].proposals = []*raftgroup.Proposal{&late}
	h.settleAll(time.Second)
	if err := a.response(t).Err; err != nil {
		t.Error(err)
	}
	h.expectContent("c=1 g=1 n=1 ")
}

// If the anchor's shard is split before the decision, the attempt has no effect. The caller tries again, and the
// child has a part of its own.
func TestAnchorSplitsBeforeDecide(t *testing.T) {
	h := newTransactionTest(t)
	r, _ := h.store.Replica(7)
	a := h.send(target(7), puts(1, "1", "c", "e", "g"))
	if _, err := h.splitAt(r, h.groups[0], -1, "\x02d"); err != nil {
		t.Fatal(err)
	}
	_, child := h.addShard(100, "\x02d", "\x02f")
	h.groups = slices.Insert(h.groups, 1, child)
	h.settleAll(time.Second)
	var wrong *shard.WrongShardError
	if err := a.response(t).Err; !errors.As(err, &wrong) {
		t.Errorf("the first attempt: %v", err)
	}
	to := target(7)
	to.EpochVersion = r.descriptor.Load().Epoch.Version
	a = h.send(to, retried(puts(1, "1", "c", "e", "g")))
	h.settleAll(time.Second)
	if err := a.response(t).Err; err != nil {
		t.Error(err)
	}
	for _, g := range h.groups[:3] {
		if s := g.machine.(stateMachine).machine.State(); s.LastRevision != a.Result.Revision || len(s.Parts)+len(s.Decisions) > 0 {
			t.Errorf("shard %d: %+v; the transaction is at %d", g.id, s, a.Result.Revision)
		}
	}
}

// A replica that was replaced by a snapshot carries out the decision like the others.
func TestSnapshotCarriesParts(t *testing.T) {
	h := newTransactionTest(t)
	h.leavePart(h.groups[1], 50, "c", "g")
	other := newTestStore(t)
	_, g := other.addReplica(8, nil)
	received, state := other.receive(h.testStore, 8)
	defer received.Close()
	g.machine.InstallBegin()
	if err := received.Install(shard.Span{}); err != nil {
		t.Fatal(err)
	}
	g.machine.InstallEnd(&state)
	g.index = state.Applied
	g.addToLog(t, 0, resolvePart(50, "g", 1))
	g.apply(t)
	g.lead(term)
	if got := rows(other.read(g, get("\x02g"))); got != "at 1: g" {
		t.Error(got)
	}
}

// partBelow leaves a part of shard 8 whose decision may be below the shard's last revision, 3.
func (h *transactionTest) partBelow() *fakeGroup {
	g := h.groups[1]
	h.write(g, "\x02f", "1")
	h.leavePart(g, 50, "c", "j")
	h.revisions.next = 2 // the coordinator has it
	h.write(g, "\x02h", "3")
	return g
}

// A follower does not know when a part ends, and sends the reader to the leader.
func TestFollowerReadMeetsPart(t *testing.T) {
	h := newTransactionTest(t)
	g := h.partBelow()
	g.follow()
	for _, c := range []struct {
		read shard.Command
		want string
	}{
		{at(3, get("\x02j")), "shard 8 is led by node 2"},
		{at(3, scan("\x02f", "\x02m")), "shard 8 is led by node 2"},
		{at(3, get("\x02h")), "at 3: 3"},
		{at(1, scan("\x02f", "\x02m")), "at 1: f=1@1"},
	} {
		a := h.send(target(8), anywhere(c.read))
		h.env.Drain()
		if got := rows(a.response(t)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: %s, want %s", c.read, got, c.want)
		}
	}
}

// The first page of a scan waits for all parts in the scan's range, because the later pages are read at the
// first one's revision. It may be below that of a transaction whose caller has its answer.
func TestPagedScanAcrossAPart(t *testing.T) {
	h := newTransactionTest(t)
	g := h.partBelow()
	page := scan("\x02f", "\x02m")
	page.Limit = 1
	a := h.send(target(8), page)
	g.confirm(nil)
	h.env.Drain()
	a.pending(t)
	h.do(g, resolvePart(50, "j", 4))
	h.env.Drain()
	if got := rows(a.response(t)); got != "at 4: f=1@1" {
		t.Error(got)
	}
}

// A read at a revision returns the same whenever it is repeated. So it waits for a part that may still write
// below that.
func TestOldReadRepeatedElsewhere(t *testing.T) {
	h := newTransactionTest(t)
	g := h.partBelow()
	read := func(rev shard.Revision) *answer {
		a := h.send(target(8), at(rev, scan("\x02f", "\x02m")))
		h.env.Drain()
		return a
	}
	before, during := read(1), read(3)
	during.pending(t)
	h.do(g, resolvePart(50, "j", 2))
	h.env.Drain()
	g.follow()
	for _, c := range []struct {
		first *answer
		rev   shard.Revision
		want  string
	}{{before, 1, "at 1: f=1@1"}, {during, 3, "at 3: f=1@1 h=3@3 j=j@2"}} {
		if first, again := rows(c.first.response(t)), rows(h.sendAnywhere(8, at(c.rev, scan("\x02f", "\x02m")))); first != c.want || again != c.want {
			t.Errorf("%s, then %s; want %s", first, again, c.want)
		}
	}
}

// sendAnywhere reads from a replica that need not lead.
func (h *transactionTest) sendAnywhere(id shard.ID, c shard.Command) shard.Response {
	h.t.Helper()
	a := h.send(target(id), anywhere(c))
	h.env.Drain()
	return a.response(h.t)
}

// A part may end between the moment when a view is opened and the read from it. The view lacks what the part has
// written.
func TestPartEndsAfterTheViewIsOpened(t *testing.T) {
	h := newTransactionTest(t)
	g := h.partBelow()
	h.onOpenView(func(n int) {
		if n == 1 {
			h.do(g, resolvePart(50, "j", 4))
		}
	})
	if got := rows(h.read(g, get("\x02j"))); got != "at 4: j" {
		t.Error(got)
	}
}

// A shard may be split at many keys at once, and the router learns of one after the other. A batch that only reads is
// sent again meanwhile: no caller hears of shards.
func TestReadsWhileManySplitsBecomeKnown(t *testing.T) {
	h := newTransactionTest(t)
	h.outdated = []shard.Span{{Start: []byte("\x02b"), End: []byte("\x02z")}}
	a := h.send(target(7), shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: []byte("\x02c")}, {Kind: shard.KindGet, Key: []byte("\x02n")}}})
	h.settleAll(time.Second)
	if err := a.response(t).Err; !errors.Is(err, shard.ErrBusy) {
		t.Errorf("%v, want %v", err, shard.ErrBusy)
	}
}

// The same operation, whose caller has chosen its ID, arrives from two sessions at the same time. It is carried
// out once, and both get its result.
func TestChosenTransactionFromTwoSessions(t *testing.T) {
	h := newTransactionTest(t)
	c := retried(puts(1, "1", "c", "g"))
	a, b := h.send(target(7), c), h.send(target(7), c)
	h.settleAll(time.Second)
	if p, q := a.response(t), b.response(t); p.Err != nil || q.Err != nil || p.Result.Revision == 0 || p.Result.Revision != q.Result.Revision {
		t.Errorf("%+v and %+v", p, q)
	}
	h.expectContent("c=1 g=1 ")
}

// The digest covers nothing that a part may still write, also below the shard's last revision. So it does not
// matter whether a part ends before a replica has opened the view for its digest.
func TestDigestAmidParts(t *testing.T) {
	var digests [2][]byte
	for i := range digests {
		h := newTransactionTest(t)
		g := h.partBelow()
		g.addToLog(t, 0, shard.Command{Kind: shard.KindComputeDigest})
		if i == 0 {
			g.apply(t)
		}
		g.addToLog(t, 0, resolvePart(50, "j", 2))
		g.apply(t)
		h.env.Drain()
		r, _ := h.store.Replica(8)
		if digests[i] = r.LastCheck().Digest; digests[i] == nil {
			t.Errorf("%+v", r.LastCheck())
		}
	}
	if !bytes.Equal(digests[0], digests[1]) {
		t.Errorf("replicas with the same log have the digests %x and %x", digests[0], digests[1])
	}
}

// Writes that wait for a part use up the budget of their node. What ends the part needs none.
func TestWaitingWritesFillTheBudget(t *testing.T) {
	const writes = 3
	h := newTransactionTest(t, func(c *Config) { c.WritesMax = writes })
	h.leavePart(h.groups[1], 50, "c", "g")
	var waiting []*answer
	for range writes {
		waiting = append(waiting, h.send(target(8), put("\x02g", "next")))
	}
	if err := h.send(target(9), put("\x02n", "1")).response(t).Err; !errors.Is(err, shard.ErrBusy) {
		t.Errorf("past the budget: %v", err)
	}
	h.settleAll(time.Second)
	for _, a := range waiting {
		if err := a.response(t).Err; err != nil {
			t.Error(err)
		}
	}
	h.expectContent("g=next ")
	h.checkIdle()
}

// The end of a part waits for others to share its sync, but not when somebody needs the key.
func TestResolveIsDeferredUntilNeeded(t *testing.T) {
	for name, need := range map[string]func(*transactionTest, *fakeGroup){
		"nobody": func(h *transactionTest, _ *fakeGroup) { h.env.Advance(2 * resolveDelay) },
		"write":  func(h *transactionTest, _ *fakeGroup) { h.send(target(8), put("\x02j", "")) },
		"read": func(h *transactionTest, g *fakeGroup) {
			h.send(target(8), get("\x02j"))
			g.confirm(nil)
			h.env.Drain()
		},
		"younger transaction": func(h *transactionTest, _ *fakeGroup) {
			h.send(target(8), shard.Command{Kind: shard.KindPrepare, Then: puts(0, "", "j").Then,
				Transaction: &shard.Transaction{Attempt: deadAttempt(51), Age: deadAttempt(51)}}).pending(t)
		},
	} {
		h := newTransactionTest(t)
		g := h.partBelow()
		h.send(target(8), resolvePart(50, "j", 4))
		before := len(g.proposals)
		if need(h, g); before != 0 || len(g.proposals) != 1 {
			t.Errorf("%s: %d proposals before, %d afterwards", name, before, len(g.proposals))
		}
	}
}
