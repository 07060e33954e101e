package etcdapi

import (
	"errors"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

const catchUpBytesMax = watchBudgetBytesMax / catchUpFraction

// joinMany returns members whose watchers would take four times the budget. They are behind by up to nine revisions.
func (x *shareTest) joinMany() (readers []*memberReader) {
	x.watcherBytes = 1 << 20
	for i := range client.Revision(1024) {
		readers = append(readers, x.join(x.newest-1-i%9))
	}
	return readers
}

// expectShared checks that the readers are up to date, and that only the source is left.
func (x *shareTest) expectShared(readers []*memberReader) {
	x.t.Helper()
	for _, r := range readers {
		if r.closed < x.newest-1 {
			x.t.Fatalf("a watch is closed up to %d of %d", r.closed, x.newest)
		}
	}
	if err := x.memory.Err(); err != nil || len(x.watchers) != 1 || x.source() == nil {
		x.t.Fatalf("%d watchers are open; the stream's error is %v", len(x.watchers), err)
	}
}

func TestMembersThatResumeTogetherShareTheirHistory(t *testing.T) {
	x := newShareTest(t)
	readers := x.joinMany()
	for _, r := range readers {
		r.read()
	}
	if x.memory.Bytes() > catchUpBytesMax+2*x.watcherBytes {
		t.Errorf("%d watchers hold %d bytes", len(x.watchers), x.memory.Bytes())
	}
	x.run(readers...)
	if x.expectShared(readers); x.opened > len(readers)/10 {
		t.Errorf("%d members have opened %d watchers", len(readers), x.opened)
	}
}

func TestMembersReachASourceThatMovesOn(t *testing.T) {
	x := newShareTest(t)
	readers := x.joinMany()
	for range 21 {
		for _, r := range readers {
			r.read()
		}
		x.newest++
		x.source().step()
		for _, w := range slices.Clone(x.watchers) {
			if w != x.source() {
				w.lag = 2
				w.step()
			}
		}
		fire(&x.soon)
	}
	x.expectShared(readers)
}

func TestAFailedSourceIsReplaced(t *testing.T) {
	x := newShareTest(t)
	readers := x.joinMany()
	x.run(readers...)
	x.source().fail(errors.New("the source fails"))
	x.newest += 10
	if x.run(readers...); x.memory.Bytes() > catchUpBytesMax+x.watcherBytes {
		t.Errorf("%d watchers hold %d bytes", len(x.watchers), x.memory.Bytes())
	}
	fire(&x.timers)
	x.run(readers...)
	x.expectShared(readers)
}

func TestWithoutASourceMembersAreAdmittedOrRefused(t *testing.T) {
	x := newShareTest(t)
	x.memory.Connection().Watches.Store(1024)
	readers, refused := x.joinMany(), 0
	x.run(readers...)
	for _, r := range readers {
		m := r.watcher.(*groupMember)
		var done deliverFunc
		done = func(_ eventList, _ client.Revision, err error) {
			if errors.Is(err, admission.ErrTooManyWatches) {
				refused++
			} else {
				x.soon = append(x.soon, func() { m.next(done) })
			}
		}
		m.waiting = done
	}
	x.source().fail(errNoRoomToShare)
	x.all.sourceIdleBytes.Add(watchBudgetBytesMax)
	x.run()
	fire(&x.timers)
	x.run()
	admitted, events := len(x.watchers), x.memory.EventBytes()
	if admitted < 256 || admitted+refused != len(readers) || events != 0 || x.memory.Err() != nil {
		t.Errorf("%d watchers, %d refusals, %d bytes of events: %v", admitted, refused, events, x.memory.Err())
	}
}

func TestAMemberThatIsNotReadLosesItsOverdraft(t *testing.T) {
	x := newShareTest(t)
	x.watcherBytes, x.newest = catchUpBytesMax+1, 100
	readers, stopped := []*memberReader{x.join(x.newest), x.join(50)}, x.join(1)
	stopped.read()
	if x.run(readers...); readers[1].closed != 50 {
		t.Fatalf("a second member has overdrawn, up to %d", readers[1].closed)
	}
	fire(&x.timers)
	x.run(readers...)
	x.expectShared(readers)
	x.run(stopped)
	x.expectShared([]*memberReader{stopped})
}

func TestSmallGroupsLeaveRoomForTheSourceOfALargeOne(t *testing.T) {
	x := newShareTest(t)
	x.watcherBytes = 1 << 20
	for i := range 2 * 70 {
		if _, err := x.all.join(watchGroupKey{start: string(rune(i / 2)), end: "pair"}, 1, 1, x.config()); err != nil {
			t.Fatal(err)
		}
	}
	if x.joinMany(); x.source() == nil {
		t.Error("the large group has no source")
	}
}

func TestWatchesFromBelowTheCompactedRevisionShareToo(t *testing.T) {
	x := newShareTest(t)
	readers := x.joinMany()
	for _, r := range readers {
		r.watcher = newResumedWatcher(r.watcher.(*groupMember), r.closed+1, x.newest)
	}
	x.run(readers...)
	for _, r := range readers {
		if r.closed != x.newest || !r.watcher.(*resumedWatcher).group.key.previous {
			t.Fatalf("a watch is closed up to %d of %d, or has no previous values", r.closed, x.newest)
		}
	}
	if len(x.watchers) != 1 {
		t.Errorf("%d watchers are open", len(x.watchers))
	}
}

func TestAStreamThatIsEvictedWhileItCatchesUpMayResume(t *testing.T) {
	x := newShareTest(t)
	x.watcherBytes = 1 << 20
	budget := x.memory.Budget()
	var members []*groupMember
	for group := range 55 {
		for range smallGroupMax + 2 {
			cfg := x.config()
			cfg.memory = budget.NewReservation(x.memory.Connection(), func(error) {})
			cfg.admit = cfg.memory.ReadmitIdle
			m, err := x.all.join(watchGroupKey{start: string(rune(group))}, 1, x.newest, cfg)
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, m)
		}
	}
	_ = x.memory.ReserveIdle(budget.EventBytesMax()) // other watches fill the node
	for _, m := range members {
		m.next(func(eventList, client.Revision, error) {})
	}
	evicted := 0
	for _, m := range members {
		if err := m.memory.Err(); err == admission.ErrUnread {
			evicted++
		} else if err != nil {
			t.Fatalf("clientv3 gives up its watches after %v", err)
		}
	}
	if evicted == 0 {
		t.Error("the overdrafts of all groups fit")
	}
}
