package revision

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// leader is the oracle of a newly elected replica.
type leader struct {
	*fakeMeta
	*Oracle
	t *testing.T
}

func newLeader(t *testing.T, g *metaGroup) leader {
	m := &fakeMeta{group: g}
	g.elect(m)
	return leader{m, m.oracle(), t}
}

func compact(r shard.Revision) shard.Command {
	return shard.Command{Kind: shard.KindCompact, Revision: r}
}

// send expects that a command has ended with want by the end of the test.
func (l leader) send(c shard.Command, want error) {
	got := errors.New("no answer")
	l.Serve(c, func(_ shard.Revisions, err error) { got = err })
	l.t.Cleanup(func() {
		if !errors.Is(got, want) {
			l.t.Errorf("kind %d, revision %d: %v, want %v", c.Kind, c.Revision, got, want)
		}
	})
}

func (l leader) expect(newest, compacted shard.Revision) {
	l.t.Helper()
	l.runAll()
	var got shard.Revisions
	l.Serve(shard.Command{Kind: shard.KindAllocate}, func(r shard.Revisions, _ error) { got = r })
	if l.runAll(); got.Newest != newest || got.Compacted != compacted {
		l.t.Errorf("%+v, want %d and %d", got, newest, compacted)
	}
}

func TestCompact(t *testing.T) {
	l := newLeader(t, &metaGroup{bound: 1})
	allocateFrom(l.Oracle, 9)
	l.expect(10, 0)
	l.send(compact(11), shard.ErrFutureRevision)
	l.send(compact(5), nil)
	l.send(compact(5), shard.ErrCompacted) // shares the write
	l.confirm()
	l.send(compact(7), nil) // arrives during the write
	r := allocateFrom(l.Oracle, 1)
	l.confirm()
	wantAllocated(t, r, 11) // has not waited for it
	l.expect(11, 7)
	l.send(compact(7), shard.ErrCompacted)
	l.expect(11, 7)
}

func TestCompactAcrossLeaders(t *testing.T) {
	g := &metaGroup{bound: 10}
	old := newLeader(t, g)
	old.expect(10, 0)
	old.swapErr = shard.ErrUndetermined
	old.send(compact(5), shard.ErrUndetermined)
	old.runAll()
	next := newLeader(t, g)
	next.send(shard.Command{Kind: shard.KindCompact, Revision: 5, Retry: true}, nil)
	next.expect(10, 5)
	old.send(compact(6), shard.ErrDropped)
	old.expect(0, 0) // is refused
	g.elect(old.fakeMeta)
	old.swapErr = nil
	old.expect(10, 5)
}

func TestAdvanceRevision(t *testing.T) {
	g := &metaGroup{bound: 1}
	l := newLeader(t, g)
	for _, x := range []struct{ to, newest, compacted shard.Revision }{{1000, 1000, 1000}, {7, 1001, 1000}, {1001, 1002, 1001}, {1050, 1050, 1050}} {
		l.send(shard.Command{Kind: shard.KindAdvanceRevision, Revision: x.to}, nil)
		l.expect(x.newest, x.compacted)
		r := allocateFrom(l.Oracle, 1)
		l.runAll()
		wantAllocated(t, r, x.newest+1)
	}
	newLeader(t, g).expect(shard.Revision(g.bound), 1050)
}

func TestLeadersThatAllocateNothingSkipNothing(t *testing.T) {
	g := &metaGroup{bound: 1}
	for range 3 {
		newLeader(t, g).expect(1, 0)
	}
}

// A burst needs few writes of the record, and only its first call waits for one. Afterwards advances are small again.
func TestAdvancesFollowTheDemand(t *testing.T) {
	l := newLeader(t, &metaGroup{bound: 1})
	l.expect(1, 0)
	writes, waits := 0, 0
	for range 1000 {
		allocateFrom(l.Oracle, 100)
		writes, waits = writes+len(l.advances), waits+1-len(l.confirms)
		l.runAll()
	}
	if l.expect(100_001, 0); writes > 12 || waits != 1 || l.group.bound > 400_001 {
		t.Errorf("%d writes, %d waits, up to %d", writes, waits, l.group.bound)
	}
	before := l.group.bound
	for l.group.bound == before {
		l.now += time.Second
		allocateFrom(l.Oracle, 20)
		l.runAll()
	}
	if l.group.bound != before+defaultAdvanceBy {
		t.Errorf("a quiet cluster advances by %d", l.group.bound-before)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(InitialRecord().Encode())
	f.Add(recordOfStandby.Encode())
	f.Add(Record{Bound: 1, Compacted: 2}.Encode())
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := DecodeRecord(b); err == nil && (string(r.Encode()) != string(b) || r.Compacted > r.Bound) {
			t.Errorf("%x is read as %+v", b, r)
		}
	})
}
