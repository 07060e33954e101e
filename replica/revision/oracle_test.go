package revision

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// metaGroup is the group of the meta shard: one upper bound, one leader at a time, and
// replicas that may not know of it.
type metaGroup struct {
	bound     uint64
	compacted shard.Revision
	role      role.Role
	term      uint64
	leader    *fakeMeta
}

// elect makes m the leader of the next term.
func (g *metaGroup) elect(m *fakeMeta) {
	g.term++
	g.leader = m
	m.believes = raftgroup.Leadership{Term: g.term, Leading: true}
}

// fakeMeta is one replica of a metaGroup. Its calls wait until the test answers them.
type fakeMeta struct {
	group      *metaGroup
	id         shard.ReplicaID
	believes   raftgroup.Leadership
	confirms   []func(uint64, error)
	advances   []func()
	answerLast func(bound uint64) // answers the last SwapRecord, whoever leads
	now        time.Duration
	swapErr    error // of a SwapRecord that is applied
	confirmErr error // of Confirm
}

func (m *fakeMeta) Leadership() raftgroup.Leadership { return m.believes }

func (m *fakeMeta) ConfirmLeadershipFor(_ rollcall.Need, done func(uint64, error)) error {
	if m.confirmErr != nil {
		return m.confirmErr
	}
	m.confirms = append(m.confirms, done)
	return nil
}

// confirm answers the oldest ConfirmLeadershipFor as a read index does: with the term in
// which the replica leads now.
func (m *fakeMeta) confirm() {
	done := m.confirms[0]
	m.confirms = m.confirms[1:]
	if m.group.leader != m {
		done(0, &shard.NotLeaderError{Shard: shard.MetaID})
		return
	}
	done(m.group.term, nil)
}

func (g *metaGroup) record() Record {
	return Record{shard.Revision(g.bound), g.compacted, g.role}
}

func (m *fakeMeta) SwapRecord(term uint64, known, next Record, done func(Record, error)) {
	m.answerLast = func(bound uint64) { done(Record{Bound: shard.Revision(bound)}, nil) }
	m.advances = append(m.advances, func() {
		g := m.group
		if g.leader != m || g.term != term {
			done(Record{}, shard.ErrDropped)
			return
		}
		if g.record() == known {
			g.bound, g.compacted, g.role = uint64(next.Bound), next.Compacted, next.Role
		}
		done(g.record(), m.swapErr)
	})
}

func (m *fakeMeta) advance() {
	run := m.advances[0]
	m.advances = m.advances[1:]
	run()
}

// runAll answers all calls that wait.
func (m *fakeMeta) runAll() {
	for len(m.advances)+len(m.confirms) > 0 {
		if len(m.advances) > 0 {
			m.advance()
		} else {
			m.confirm()
		}
	}
}

func (m *fakeMeta) oracle() *Oracle { return m.oracleAdvancingBy(0) }

func (m *fakeMeta) oracleAdvancingBy(advanceBy uint64) *Oracle {
	return NewOracle(OracleConfig{Meta: func() (Meta, bool) { return m, true }, Now: func() time.Duration { return m.now }, AdvanceBy: advanceBy,
		RoleChanges: new(atomic.Uint64)})
}

// oracleWithoutMeta returns the oracle of a node without a replica of the meta shard.
func oracleWithoutMeta() *Oracle {
	return NewOracle(OracleConfig{Meta: func() (Meta, bool) { return nil, false }, Now: func() time.Duration { return 0 },
		RoleChanges: new(atomic.Uint64)})
}

// reply is the answer to a call of Allocate.
type reply struct {
	calls int
	first shard.Revision
	err   error
}

func (r *reply) take(first shard.Revision, err error) {
	r.calls++
	r.first, r.err = first, err
}

func allocateFrom(g *Oracle, n int) *reply {
	r := &reply{}
	g.allocate(n, rollcall.Need{}, 0, r.take)
	return r
}

func wantAllocated(t testing.TB, r *reply, first shard.Revision) {
	t.Helper()
	if r.calls != 1 || r.err != nil || r.first != first {
		t.Errorf("%d replies, %d, %v; want %d", r.calls, r.first, r.err, first)
	}
}

func wantNotLeader(t testing.TB, r *reply) {
	t.Helper()
	var e *shard.NotLeaderError
	if r.calls != 1 || !errors.As(r.err, &e) {
		t.Errorf("%d replies, %d, %v; want a NotLeaderError", r.calls, r.first, r.err)
	}
}

func TestAllocationsFollowEachOther(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{}}
	m.group.elect(m)
	g := m.oracle()
	a := allocateFrom(g, 3)
	if a.calls != 0 || len(m.advances) != 1 || len(m.confirms) != 0 {
		t.Fatal("allocated before the upper bound was advanced")
	}
	m.runAll()
	wantAllocated(t, a, 1)
	b, c := allocateFrom(g, 2), allocateFrom(g, 1)
	if b.calls != 0 || len(m.confirms) != 2 {
		t.Error("allocated without a confirmation, or one call waits for that of the other")
	}
	m.runAll()
	wantAllocated(t, b, 4)
	wantAllocated(t, c, 6)
	if n, rounds := g.Allocated(); n != 6 || rounds != 3 {
		t.Errorf("%d in %d rounds", n, rounds)
	}
}

// A confirmation does not count for the calls that arrive while it is under way: they may have begun after the moment
// that it confirms.
func TestReadIndexConfirmsTheCallsBeforeIt(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{}}
	m.group.elect(m)
	g := m.oracle()
	allocateFrom(g, 1)
	m.runAll()
	early, late := allocateFrom(g, 1), (*reply)(nil)
	late = allocateFrom(g, 1)
	later := allocateFrom(g, 5)
	m.confirm()
	wantAllocated(t, early, 2)
	if late.calls+later.calls != 0 || len(m.confirms) != 2 {
		t.Error("a read index confirmed a call that was made after it")
	}
	m.runAll()
	wantAllocated(t, late, 3)
	wantAllocated(t, later, 4)
}

// A leader that was paused after it took revisions replies only if it still leads in the
// same term. It is not enough that it leads again in a later one: a leader in between has
// allocated larger revisions, whose writes were acknowledged.
func TestPausedLeaderAllocatesNothing(t *testing.T) {
	group := &metaGroup{}
	old, successor := &fakeMeta{group: group}, &fakeMeta{group: group}
	group.elect(old)
	g := old.oracle()
	allocateFrom(g, 1)
	old.runAll()

	paused := allocateFrom(g, 1)
	group.elect(successor)
	next := allocateFrom(successor.oracle(), 1)
	successor.runAll()
	wantAllocated(t, next, defaultAdvanceBy+1)
	old.confirm()
	wantNotLeader(t, paused)

	again := allocateFrom(g, 1) // it does not know that it was deposed
	group.elect(old)
	old.confirm() // in its second term, for revisions of its first
	wantNotLeader(t, again)
	fresh := allocateFrom(g, 1)
	old.runAll()
	wantAllocated(t, fresh, 2*defaultAdvanceBy+1)
}

// What is left of a range is not allocated in a later term.
func TestRangesEndWithTheirTerm(t *testing.T) {
	group := &metaGroup{}
	a, b := &fakeMeta{group: group}, &fakeMeta{group: group}
	ga, gb := a.oracleAdvancingBy(defaultAdvanceBy), b.oracleAdvancingBy(defaultAdvanceBy)
	last := shard.Revision(0)
	for _, x := range []struct {
		m *fakeMeta
		g *Oracle
	}{{a, ga}, {b, gb}, {a, ga}, {a, ga}, {b, gb}} {
		group.elect(x.m)
		for range 2 {
			r := allocateFrom(x.g, 10)
			x.m.runAll()
			if r.err != nil || r.first <= last {
				t.Errorf("%d after %d, %v", r.first, last, r.err)
			}
			last = r.first + 9
		}
	}
	if group.bound != 5*defaultAdvanceBy {
		t.Errorf("the upper bound is %d after five terms", group.bound)
	}
}

// RevisionBoundSurvivesMetaFailover: a leader of the meta shard dies before or after its
// advance of the upper bound is applied. Its successor allocates above every bound that was
// applied, so nothing is allocated twice. At most one range is lost.
func TestRevisionBoundSurvivesMetaFailover(t *testing.T) {
	for _, applied := range []bool{false, true} {
		group := &metaGroup{}
		old, next := &fakeMeta{group: group}, &fakeMeta{group: group}
		group.elect(old)
		waits := allocateFrom(old.oracle(), 1)
		old.advance() // loads the record
		if applied {
			group.bound += defaultAdvanceBy // applied, and the leader does not know
		}
		group.elect(next)
		old.advance()
		if waits.calls != 1 || !errors.Is(waits.err, shard.ErrDropped) {
			t.Errorf("applied %v: %+v", applied, waits)
		}
		r := allocateFrom(next.oracle(), 1)
		next.runAll()
		if want := shard.Revision(group.bound - defaultAdvanceBy + 1); r.first != want || applied == (want == 1) {
			t.Errorf("applied %v: %d, want %d", applied, r.first, want)
		}
	}
}

// An advance of an earlier term adds nothing to the range if its answer arrives when the
// replica leads again: another leader may have allocated since. Calls wait for a new one.
func TestAdvanceOfAnEarlierTermIsNotUsed(t *testing.T) {
	group := &metaGroup{}
	m, other := &fakeMeta{group: group}, &fakeMeta{group: group}
	group.elect(m)
	g := m.oracleAdvancingBy(defaultAdvanceBy)
	allocateFrom(g, 1)
	m.runAll()
	for len(m.advances) == 0 { // until the next advance is proposed
		allocateFrom(g, 10)
		m.confirm()
	}
	group.bound += defaultAdvanceBy
	applied := group.bound
	answerLate := m.answerLast
	m.advances = nil
	group.elect(other)
	r := allocateFrom(other.oracle(), 1)
	other.runAll()
	wantAllocated(t, r, shard.Revision(applied+1))
	group.elect(m)
	waits := allocateFrom(g, 1)
	if waits.calls != 0 || len(m.confirms) != 0 {
		t.Fatal("allocated without an advance in the term")
	}
	answerLate(applied)
	m.runAll()
	wantAllocated(t, waits, shard.Revision(applied+defaultAdvanceBy+1))
}

// The upper bound is advanced before the range is used up. No revision is skipped.
func TestBoundIsAdvancedAhead(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{}}
	m.group.elect(m)
	g := m.oracle()
	var last shard.Revision
	for i := range 50 {
		r := allocateFrom(g, shard.AllocateMax-i)
		if i > 0 && r.calls == 0 && len(m.confirms) == 0 {
			t.Errorf("call %d waits for an advance", i)
		}
		m.runAll()
		if r.err != nil || r.first != last+1 || uint64(r.first)+uint64(shard.AllocateMax-i)-1 > m.group.bound {
			t.Fatalf("call %d: %d after %d below %d, %v", i, r.first, last, m.group.bound, r.err)
		}
		last = r.first + shard.Revision(shard.AllocateMax-i) - 1
	}
}

// An advance is as large as the first call needs, however small AdvanceBy is.
func TestAdvancesAreAsLargeAsCalls(t *testing.T) {
	m := &fakeMeta{group: &metaGroup{}, id: 1}
	m.group.elect(m)
	g := m.oracleAdvancingBy(4)
	var last shard.Revision
	large, small := 0, 0
	for _, n := range []int{1, 1, 1, 1, 10, 3, shard.AllocateMax, 1, 1, 1, 1, 1, 5} {
		r, bound := allocateFrom(g, n), m.group.bound
		m.runAll()
		if r.calls != 1 || r.err != nil || r.first <= last || uint64(r.first)+uint64(n)-1 > m.group.bound {
			t.Fatalf("a call for %d after %d, below %d: %+v", n, last, m.group.bound, r)
		}
		if advanced := m.group.bound - bound; advanced >= shard.AllocateMax {
			large++
		} else if advanced > 0 {
			small++
		}
		last = r.first + shard.Revision(n) - 1
	}
	if large != 1 || small < 3 || m.group.bound > uint64(last)+20 {
		t.Errorf("%d large and %d small advances, to %d with %d allocated", large, small, m.group.bound, last)
	}
}

// A request for no revisions is answered with the one after the newest, also by a leader that has
// allocated none yet, and takes none.
func TestNewestRevision(t *testing.T) {
	g := &metaGroup{bound: 40}
	m := &fakeMeta{group: g}
	o := m.oracleAdvancingBy(5)
	for range 2 {
		g.elect(m)
		next := shard.Revision(g.bound + 1)
		for _, n := range []int{0, 0, 5, 0, 0, 2} {
			r := allocateFrom(o, n)
			m.runAll()
			wantAllocated(t, r, next)
			next += shard.Revision(n)
		}
	}
}

func TestOracleRefuses(t *testing.T) {
	wantNotLeader(t, allocateFrom(oracleWithoutMeta(), 1))
	m := &fakeMeta{group: &metaGroup{}}
	g := m.oracle()
	wantNotLeader(t, allocateFrom(g, 1)) // follows
	var invalid *shard.InvalidError
	for _, n := range []int{-1, shard.AllocateMax + 1} {
		if r := allocateFrom(g, n); !errors.As(r.err, &invalid) {
			t.Errorf("%d: %v", n, r.err)
		}
	}
	m.group.elect(m)
	r := allocateFrom(g, 1)
	m.runAll()
	wantAllocated(t, r, 1)
	m.confirmErr = shard.ErrBusy
	if r := allocateFrom(g, 1); r.calls != 1 || !errors.Is(r.err, shard.ErrBusy) {
		t.Errorf("%+v", r)
	}
	m.confirmErr = nil
	m.group.bound = uint64(shard.MaxRevision) - defaultAdvanceBy
	m.group.elect(m)
	r = allocateFrom(g, 1)
	m.runAll()
	if _, ok := errors.AsType[*shard.InternalError](r.err); !ok {
		t.Errorf("after the last revision: %+v", r)
	}
}

// In any order of elections, pauses and answers, no revision is used twice, and each call
// gets larger revisions than all that were in use before it.
func TestOracleAllocatesInRealTimeOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		group := &metaGroup{}
		metas := []*fakeMeta{{group: group, id: 1}, {group: group, id: 2}, {group: group, id: 3}}
		advanceBy := rapid.SampledFrom([]uint64{0, 1, 7, 100}).Draw(t, "advance by")
		oracles := []*Oracle{}
		for _, m := range metas {
			oracles = append(oracles, m.oracleAdvancingBy(advanceBy))
		}
		group.elect(metas[0])
		newest := shard.Revision(0)
		type revisions struct{ next, end shard.Revision }
		var taken []revisions
		use := func(before, first shard.Revision, n int) {
			if first <= before {
				t.Fatalf("%d is used by a call that began after %d was in use", first, before)
			}
			last := first + shard.Revision(n) - 1
			if slices.ContainsFunc(taken, func(r revisions) bool { return first < r.end && r.next <= last }) {
				t.Fatalf("[%d, %d] is used twice", first, last)
			}
			taken = append(taken, revisions{first, last + 1})
			newest = max(newest, last)
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			i := rapid.IntRange(0, 2).Draw(t, "node")
			m, g := metas[i], oracles[i]
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0, 1:
				n, before := rapid.SampledFrom([]int{1, 5, shard.AllocateMax}).Draw(t, "n"), newest
				g.allocate(n, rollcall.Need{}, 0, func(first shard.Revision, err error) {
					if err == nil {
						use(before, first, n)
					}
				})
			case 2:
				if len(m.confirms) > 0 {
					m.confirm()
				}
			case 3:
				if len(m.advances) > 0 {
					m.advance()
				}
			case 4:
				if rapid.IntRange(0, 2).Draw(t, "elect") == 0 {
					group.elect(m)
				}
			case 5: // it learns that it does not lead
				if group.leader != m {
					m.believes.Leading = false
				}
			}
		}
	})
}
