package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

func at(rev shard.Revision, c shard.Command) shard.Command { c.Revision = rev; return c }

func anywhere(c shard.Command) shard.Command { c.AnyReplica = true; return c }

// follow makes the replica follow another one in a later term.
func (g *fakeGroup) follow() {
	g.term++
	g.machine.LeaderChanged(raftgroup.Leadership{Term: g.term, Leader: 2, Node: 2})
}

// rows formats a page, or the value of a get.
func rows(p shard.Response) string {
	if p.Err != nil {
		return p.Err.Error()
	}
	s := fmt.Sprintf("at %d:", p.Result.Revision)
	if p.Result.Found {
		s += " " + string(p.Result.Value)
	}
	for _, r := range p.Result.Rows {
		s += fmt.Sprintf(" %s=%s@%d", shard.FormatKey(r.Key), r.Value, r.Revision)
	}
	return s
}

func TestReadsAtARevision(t *testing.T) {
	h, r, g := newTestShard(t)
	for i := range 5 {
		h.write(g, "\x02k", fmt.Sprint(i+1))
	}
	for rev := shard.Revision(1); rev <= 5; rev++ {
		if got, want := rows(h.read(g, at(rev, get("\x02k")))), fmt.Sprintf("at %d: %d", rev, rev); got != want {
			t.Errorf("get at %d: %s", rev, got)
		}
		if got, want := rows(h.read(g, at(rev, scan("\x02b", "\x02m")))), fmt.Sprintf("at %d: k=%d@%d", rev, rev, rev); got != want {
			t.Errorf("scan at %d: %s", rev, got)
		}
	}
	// None of them had to be confirmed or to wait for the log.
	if len(g.reads) != 0 || len(g.proposals) != 0 || len(h.revisions.checked) != 0 {
		t.Errorf("%d reads to confirm, %d proposals, %v asked", len(g.reads), len(g.proposals), h.revisions.checked)
	}
	state, _ := r.State()
	state.GCThreshold = 3
	g.machine.InstallBegin()
	g.machine.InstallEnd(&state)
	for _, c := range []shard.Command{get("\x02k"), scan("\x02b", "\x02m")} {
		if p := h.read(g, at(2, c)); !errors.Is(p.Err, shard.ErrCompacted) {
			t.Errorf("%+v", p)
		}
		if p := h.read(g, at(3, c)); p.Err != nil {
			t.Errorf("%+v", p)
		}
	}
	h.checkIdle()
}

// A revision that was never allocated is refused, and the shard's last revision stays.
func TestReadAtAFutureRevision(t *testing.T) {
	h, r, g := newTestShard(t)
	h.write(g, "\x02k", "value")
	for _, c := range []shard.Command{get("\x02k"), scan("\x02b", "\x02m")} {
		for _, rev := range []shard.Revision{2, shard.MaxRevision} {
			if p := h.send(target(7), at(rev, c)).response(t); !errors.Is(p.Err, shard.ErrFutureRevision) {
				t.Errorf("%+v", p)
			}
		}
	}
	h.revisions.checkError = shard.ErrNoRevision
	if p := h.send(target(7), at(2, get("\x02k"))).response(t); !errors.Is(p.Err, shard.ErrNoRevision) {
		t.Errorf("%+v", p)
	}
	if len(g.proposals) != 0 || r.lastRevision.Load() != 1 {
		t.Errorf("%d proposals, last revision %d", len(g.proposals), r.lastRevision.Load())
	}
	h.checkIdle()
}

// A read at R waits for the writes of its leader that may have a revision up to R, and for no others.
// Only then it is confirmed.
func TestReadAtRevisionAwaitsEarlierWrites(t *testing.T) {
	h, _, g := newTestShard(t)
	wantReads := func(when string, n int) {
		t.Helper()
		h.env.Drain()
		if len(g.reads) != n {
			t.Fatalf("%s: %d reads to confirm, want %d", when, len(g.reads), n)
		}
	}
	first := h.send(target(7), put("\x02c", "one")) // revision 1
	h.revisions.next = 10
	a := h.send(target(7), at(10, scan("\x02b", "\x02m")))
	wantReads("a write is in the log", 0)
	g.apply(t)
	first.response(t)
	wantReads("the write is applied", 1)
	a.pending(t)
	g.confirm(nil)
	h.env.Drain()
	if got := rows(a.response(t)); got != "at 10: c=one@1" {
		t.Error(got)
	}

	h.revisions.held = true
	second := h.send(target(7), put("\x02d", "two"))
	third := h.send(target(7), put("\x02e", "three")) // for the next allocation
	h.revisions.next = 20
	a, b := h.send(target(7), at(20, scan("\x02b", "\x02m"))), h.send(target(7), at(14, scan("\x02b", "\x02m")))
	wantReads("an allocation is in flight", 0)
	h.revisions.allocations[0].done(15, nil)
	wantReads("revision 15 was allocated", 1)
	g.apply(t)
	second.response(t)
	wantReads("revision 15 is applied", 2)
	third.pending(t)
	g.confirm(nil)
	h.env.Drain()
	for a, want := range map[*answer]string{a: "at 20: c=one@1 d=two@15", b: "at 14: c=one@1"} {
		if got := rows(a.response(t)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}

	h.revisions.next = 21 // the node knew 20 when it sent that allocation
	a = h.send(target(7), at(21, get("\x02e")))
	wantReads("the next allocation is in flight", 0)
	h.revisions.allocations[1].done(0, shard.ErrNoRevision)
	third.response(t)
	wantReads("it has failed", 1)
	g.confirm(nil)
	h.env.Drain()
	if got := rows(a.response(t)); got != "at 0:" {
		t.Error(got)
	}
	h.checkIdle()
}

// The outcome of a leader's own writes says nothing about those of its successor. So a read that
// waits for them ends with the term.
func TestReadAtRevisionWhileTheLeaderChanges(t *testing.T) {
	h, _, g := newTestShard(t)
	h.write(g, "\x02c", "of the old term")
	lost := h.send(target(7), put("\x02d", "in flight")) // revision 2, not in the log yet
	h.revisions.next = 10
	a := h.send(target(7), at(10, scan("\x02b", "\x02m")))
	a.pending(t)
	g.lead(6)
	if got := describe(a.response(t).Err); got != "not leader 7: replica 1 on node 1 (node1:7400) in term 6" {
		t.Error(got)
	}
	a = h.send(target(7), at(10, scan("\x02b", "\x02m")))
	g.apply(t)
	if got := describe(lost.response(t).Err); got != "not leader 7: replica 1 on node 1 (node1:7400) in term 6" {
		t.Error(got)
	}
	g.confirm(nil)
	h.env.Drain()
	if got := rows(a.response(t)); got != "at 10: c=of the old term@1" {
		t.Error(got)
	}
	a = h.send(target(7), at(10, get("\x02c")))
	g.confirm(&shard.NotLeaderError{Shard: 7})
	if got := describe(a.response(t).Err); got != "not leader 7: replica 1 on node 1 (node1:7400) in term 6" {
		t.Errorf("deposed: %s", got)
	}
	g.full = true
	if p := h.send(target(7), at(10, get("\x02c"))).response(t); !errors.Is(p.Err, shard.ErrBusy) {
		t.Errorf("%+v", p)
	}
	h.checkIdle()
}

// Any replica serves the revisions that it has, and redirects reads of later ones.
func TestReadAtAnyReplica(t *testing.T) {
	h, _, g := newTestShard(t)
	for i := range 3 {
		h.write(g, "\x02k", fmt.Sprint(i+1))
	}
	h.revisions.next = 10
	g.follow()
	if got := rows(h.read(g, anywhere(at(2, get("\x02k"))))); got != "at 2: 2" {
		t.Error(got)
	}
	if got := rows(h.read(g, anywhere(at(3, scan("\x02b", "\x02m"))))); got != "at 3: k=3@3" {
		t.Error(got)
	}
	tg := target(7)
	tg.EpochVersion++
	for _, x := range []struct {
		t shard.Target
		c shard.Command
	}{
		{target(7), at(2, get("\x02k"))},            // wants the leader
		{target(7), anywhere(at(4, get("\x02k")))},  // too new
		{tg, anywhere(at(2, get("\x02k")))},         // knows a newer epoch
		{target(7), anywhere(at(10, get("\x02k")))}, // only the leader knows that nothing is missing
	} {
		if got := describe(h.send(x.t, x.c).response(t).Err); got != "not leader 7: replica 2 on node 2 (node2:7400) in term 6" {
			t.Errorf("%+v: %s", x.c, got)
		}
	}
	if got := describe(h.send(target(7), anywhere(at(2, get("\x02z")))).response(t).Err); got != "wrong shard 7 [7]" {
		t.Error(got)
	}
	tg.EpochVersion = 1
	if got := describe(h.send(tg, anywhere(at(2, get("\x02k")))).response(t).Err); got != "wrong shard 7 [7]" {
		t.Error(got)
	}
	if len(h.revisions.checked) != 0 || len(g.proposals) != 0 || len(g.reads) != 0 {
		t.Error("a follower asks or proposes")
	}
	g.lead(7)
	if got := rows(h.read(g, anywhere(at(10, get("\x02k"))))); got != "at 3: 3" {
		t.Error(got)
	}
	h.checkIdle()
}

// A scan of the latest state is read at the last revision from before its view was opened, so
// that later pages can be read at it.
func TestScanOfTheLatestStateHasARevision(t *testing.T) {
	h, _, g := newTestShard(t)
	if got := rows(h.read(g, scan("\x02b", "\x02m"))); got != "at 0:" {
		t.Errorf("of an empty shard: %s", got)
	}
	h.write(g, "\x02c", "old")
	h.write(g, "\x02d", "old")
	open := h.store.openView
	h.store.openView = func() view {
		h.store.openView = open
		h.write(g, "\x02c", "new") // after the last revision was loaded, before the view is opened
		return open()
	}
	c := scan("\x02b", "\x02m")
	c.Limit = 1
	p := h.read(g, c)
	if got := rows(p); got != "at 2: c=old@1" {
		t.Fatal(got)
	}
	h.write(g, "\x02d", "new")
	c.Start, c.Revision = p.Result.Resume, p.Result.Revision
	if got := rows(h.read(g, c)); got != "at 2: d=old@2" {
		t.Error(got)
	}
	if got := rows(h.read(g, scan("\x02b", "\x02m"))); got != "at 4: c=new@3 d=new@4" {
		t.Error(got)
	}
	_, meta := h.addShard(shard.MetaID, "\x01", "\x02")
	a := h.send(target(1), put("\x01k", "value"))
	meta.apply(t)
	a.response(t)
	if got := rows(h.read(meta, scan("\x01", "\x02"))); got != "at 0: k=value@0" {
		t.Errorf("of the system keyspace: %s", got)
	}
	h.checkIdle()
}

// If the GC threshold passes a read's revision before its view is opened, the view may lack
// versions.
func TestGCThresholdOvertakesARead(t *testing.T) {
	h, _, g := newTestShard(t)
	for i := range 5 {
		h.write(g, "\x02k", fmt.Sprint(i+1))
	}
	overtake := func(threshold shard.Revision) {
		open := h.store.openView
		h.store.openView = func() view {
			h.store.openView = open
			h.write(g, "\x02k", "later")
			g.setGCThreshold(t, threshold)
			return open()
		}
	}
	overtake(4)
	a := h.send(target(7), at(3, get("\x02k")))
	h.env.Drain()
	if p := a.response(t); !errors.Is(p.Err, shard.ErrCompacted) {
		t.Errorf("%+v", p)
	}
	// A scan of the latest state has a revision above it by then.
	overtake(7)
	if got := rows(h.read(g, scan("\x02b", "\x02m"))); got != "at 7: k=later@7" {
		t.Error(got)
	}
	if s := h.store.Stats(); s.ReadRetries != 1 {
		t.Errorf("%+v", s)
	}
	h.checkIdle()
}

// setGCThreshold applies a GC threshold, as a leader proposes it.
func (g *fakeGroup) setGCThreshold(t testing.TB, setGCThreshold shard.Revision) {
	t.Helper()
	g.mu.Lock()
	others := g.proposals
	g.proposals = nil
	g.mu.Unlock()
	p := &raftgroup.Proposal{Term: g.term,
		Header: machine.AppendHeader(nil, machine.Header{EpochVersion: g.machine.(stateMachine).machine.State().Descriptor.Epoch.Version}),
		Body:   shard.AppendCommand(nil, &shard.Command{Kind: shard.KindSetGCThreshold, Revision: setGCThreshold}),
		Done: func(res raftgroup.Result, err error) {
			if err != nil || res.Err != nil {
				t.Error(res, err)
			}
		}}
	g.proposals = []*raftgroup.Proposal{p}
	g.apply(t)
	g.proposals = slices.Concat(others, g.proposals)
}

// A read is confirmed only after it is known that its revision was allocated, by a replica that still
// leads.
func TestReadAtRevisionLosesItsLeader(t *testing.T) {
	h, _, g := newTestShard(t)
	h.revisions.holdChecks, h.revisions.highest = true, 10
	a := h.send(target(7), at(10, get("\x02k")))
	if len(g.reads) != 0 {
		t.Error("a read is confirmed before its revision is known")
	}
	g.follow()
	h.revisions.checks[0]()
	if got := describe(a.response(t).Err); got != "not leader 7: replica 2 on node 2 (node2:7400) in term 6" {
		t.Error(got)
	}
	h.checkIdle()
}
