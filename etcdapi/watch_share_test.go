package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// shareTest plays a cluster in which the watched keys have an event at every revision that is no multiple of 3.
type shareTest struct {
	t        *testing.T
	all      *watchGroups
	memory   *admission.EvictableReservation
	newest   client.Revision
	reach    client.Revision   // the most revisions of a delivery
	watchers []*clusterWatcher // the open ones
	opened   int
	divides  func() bool // whether the next revision comes as a fragment first; nil: never

	watcherBytes int      // the idle memory of each watcher
	timers       []func() // of the groups; they run when the test lets them
	soon         []func() // likewise, of those without a delay
}

// clusterWatcher delivers when the test lets it.
type clusterWatcher struct {
	x                *shareTest
	position, wanted client.Revision
	done             func(client.WatchResponse, error)
	err              error
	divided          bool            // it has delivered the first event of the next revision
	lag              client.Revision // it stays so far below the newest revision
	release          func()
}

func newShareTest(t *testing.T) *shareTest {
	x := &shareTest{t: t, all: newWatchGroups(), memory: watchReservation(watchBudgetBytesMax), newest: 10, reach: 3}
	x.all.later = func(d time.Duration, f func()) {
		if d == 0 {
			x.soon = append(x.soon, f)
		} else {
			x.timers = append(x.timers, f)
		}
	}
	return x
}

// fire runs the functions that are due, and reports whether there were any.
func fire(due *[]func()) bool {
	functions := *due
	*due = nil
	for _, f := range functions {
		f()
	}
	return len(functions) > 0
}

func (x *shareTest) open(_ context.Context, o client.WatchOptions) (clientWatcher, error) {
	meter := o.IdleMeter
	if o.Admit != nil {
		meter = o.Admit
	}
	if err := meter(x.watcherBytes); err != nil {
		return nil, err
	}
	w := &clusterWatcher{x: x, position: o.From - 1, release: func() { _ = o.IdleMeter(-x.watcherBytes) }}
	x.watchers, x.opened = append(x.watchers, w), x.opened+1
	return w, nil
}

func (w *clusterWatcher) NextFunc(done func(client.WatchResponse, error)) { w.done = done }
func (w *clusterWatcher) RequestProgressTo(r client.Revision)             { w.wanted = max(w.wanted, r) }
func (w *clusterWatcher) Check() error                                    { return w.err }
func (w *clusterWatcher) Close()                                          { w.fail(client.ErrClosed) }

func (w *clusterWatcher) fail(err error) {
	if w.err == nil {
		w.release()
	}
	w.err = err
}

// step delivers the next revisions, and reports whether it has delivered.
func (w *clusterWatcher) step() bool {
	res := client.WatchResponse{Revision: min(w.position+w.x.reach, w.x.newest-w.lag)}
	for r := w.position + 1; r <= res.Revision; r++ {
		res.Events = append(res.Events, eventsAt(r)...)
	}
	if w.divided {
		res.Events = res.Events[1:]
	}
	if next := res.Revision + 1; w.done != nil && next <= w.x.newest && len(eventsAt(next)) > 1 && w.x.divides != nil && w.x.divides() {
		res.Events, res.Fragment = append(res.Events, eventsAt(next)[0]), true
	}
	if w.err != nil {
		w.x.watchers = slices.DeleteFunc(w.x.watchers, func(other *clusterWatcher) bool { return other == w })
		res = client.WatchResponse{}
	}
	reports, done := w.wanted != 0 && w.wanted <= res.Revision, w.done
	if done == nil || len(res.Events) == 0 && !reports && w.err == nil {
		return false
	}
	if w.done, w.position = nil, max(w.position, res.Revision); reports {
		w.wanted = 0
	}
	w.divided = res.Fragment
	done(res, w.err)
	return true
}

func eventsAt(r client.Revision) []client.Event {
	events := []client.Event{{KeyValue: client.KeyValue{Key: []byte("k"), Revision: r}}, {KeyValue: client.KeyValue{Key: []byte("l"), Revision: r}}}
	switch {
	case r%3 == 0:
		return nil
	case r%7 == 0:
		return events
	}
	return events[:1]
}

// memberReader checks what a member delivers.
type memberReader struct {
	watcher
	x              *shareTest
	closed, wanted client.Revision
	waiting, ended bool
	last           eventList
	fragment       []client.Event // of the revision after closed
	held           int            // in the reservation, like a delivery in a stream's queue
}

func (x *shareTest) config() memberConfig {
	return memberConfig{ctx: x.t.Context(), memory: x.memory, admit: x.memory.ReadmitIdle, open: x.open,
		bufferBytes: 5 * eventBytes}
}

func (x *shareTest) source() *clusterWatcher {
	source, _ := x.all.groups[watchGroupKey{}].source.(*clusterWatcher)
	return source
}

func (x *shareTest) join(after client.Revision) *memberReader {
	w, err := x.all.join(watchGroupKey{}, after, x.newest, x.config())
	if err != nil {
		x.t.Fatal(err)
	}
	return &memberReader{watcher: w, x: x, closed: after}
}

func (r *memberReader) read() {
	if r.waiting {
		return
	}
	r.waiting = true
	r.release()
	r.next(func(list eventList, closed client.Revision, err error) {
		if r.ended {
			return
		}
		whole, fragment := eventList{events: slices.Concat(r.fragment, list.events)}.cutAbove(closed)
		got, want := whole.events, []client.Event{}
		for revision := r.closed + 1; revision <= closed; revision++ {
			want = append(want, eventsAt(revision)...)
		}
		r.fragment = fragment.events
		same := func(a, b client.Event) bool { return a.Revision == b.Revision && a.Key[0] == b.Key[0] }
		if err != nil || !r.waiting || closed > r.x.newest || !slices.EqualFunc(got, want, same) || list.encoded != nil && len(list.encoded) != len(got) {
			r.x.t.Fatalf("after %d: %v, closed up to %d of %d: %v", r.closed, got, closed, r.x.newest, err)
		}
		r.closed, r.waiting, r.last = max(r.closed, closed), false, list
		r.held = sizeOfEvents(list.events)
		_ = r.x.memory.Reserve(r.held)
	})
}

func (r *memberReader) release() {
	r.x.memory.Release(r.held)
	r.held = 0
}

func (r *memberReader) end() {
	r.ended = true
	r.release()
	r.Close()
}

// run lets the readers read until nothing is left.
func (x *shareTest) run(readers ...*memberReader) {
	for busy := true; busy; {
		busy = fire(&x.soon)
		for _, r := range readers {
			r.read()
			busy = busy || !r.waiting
		}
		for _, w := range slices.Clone(x.watchers) {
			busy = w.step() || busy
		}
		busy = busy || len(x.soon) > 0
	}
}

func TestWatchesOfTheSameKeysShareOneWatcherAndOneEncoding(t *testing.T) {
	x := newShareTest(t)
	readers := []*memberReader{x.join(x.newest), x.join(2)}
	for range 100 {
		readers = append(readers, x.join(x.newest))
	}
	x.run(readers...)
	x.newest++
	if x.run(readers...); len(x.watchers) != 1 || x.opened != 3 {
		t.Errorf("%d watchers are open, of %d", len(x.watchers), x.opened)
	}
	for _, r := range readers {
		if r.closed != x.newest || &r.last.encoded[0][0] != &readers[0].last.encoded[0][0] {
			t.Fatalf("a watch is closed up to %d, or has its own bytes", r.closed)
		}
	}
}

func TestWatchThatIsNotReadHoldsUpNobodyAndNoMemory(t *testing.T) {
	x := newShareTest(t)
	quick, stopped := x.join(x.newest), x.join(x.newest)
	x.newest += 1000
	if x.run(quick); quick.closed != x.newest || x.memory.Bytes() != 0 {
		t.Errorf("the other watch is closed up to %d of %d, and queues hold %d bytes", quick.closed, x.newest, x.memory.Bytes())
	}
	if x.run(quick, stopped); stopped.closed != x.newest || len(x.watchers) != 1 {
		t.Errorf("read again, it is closed up to %d of %d, with %d watchers", stopped.closed, x.newest, len(x.watchers))
	}
}

func TestBurstSlowsAStreamWithManyWatchesAndDoesNotEvictIt(t *testing.T) {
	for _, waiting := range []bool{true, false} {
		x := newShareTest(t)
		x.memory = watchReservation(1000 * eventBytes)
		var readers []*memberReader
		for range 100 {
			readers = append(readers, x.join(x.newest))
		}
		if x.run(readers...); !waiting {
			x.newest++
			x.watchers[0].step()
		}
		x.newest, x.reach = x.newest+30, 30
		x.watchers[0].step()
		x.reach = 3
		if err := x.memory.Reserve(0); err != nil {
			t.Fatalf("waiting %t: %v", waiting, err)
		}
		x.run(readers...)
		for _, r := range readers {
			if r.closed < x.newest-1 || len(x.watchers) != 1 {
				t.Fatalf("waiting %t: closed up to %d of %d, with %d watchers", waiting, r.closed, x.newest, len(x.watchers))
			}
		}
	}
}

func TestMembersGetExactlyTheirEvents(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x, random := newShareTest(t), rand.New(rand.NewPCG(seed, 0))
			x.divides = func() bool { return random.IntN(2) == 0 }
			// All members have room to catch up, or two, or none.
			x.watcherBytes = []int{0, catchUpBytesMax / 2, catchUpBytesMax + 1}[seed%3]
			var readers []*memberReader
			for range 1000 {
				switch n := random.IntN(100); {
				case n < 3 && len(readers) < 12 || len(readers) == 0:
					readers = append(readers, x.join(x.newest-10+client.Revision(random.IntN(15))))
				case n < 4:
					readers[0].end()
					readers = readers[1:]
				case n < 5 && x.source() != nil:
					x.source().fail(errors.New("the source fails"))
				case n < 7:
					fire(&x.timers)
				case n < 12:
					r := readers[random.IntN(len(readers))]
					r.wanted = x.newest
					r.RequestProgressTo(r.wanted)
				case n < 25:
					x.newest++
				case n < 55:
					readers[random.IntN(len(readers))].read()
				case n < 65:
					fire(&x.soon)
				case len(x.watchers) > 0:
					x.watchers[random.IntN(len(x.watchers))].step()
				}
			}
			for x.run(readers...); fire(&x.timers); {
				x.run(readers...)
			}
			for _, r := range readers {
				if r.closed < max(r.wanted, x.newest-1) {
					t.Errorf("closed up to %d of %d, and has asked for %d", r.closed, x.newest, r.wanted)
				}
				r.end()
			}
			if x.run(); len(x.watchers)+len(x.all.groups)+x.memory.Bytes()+int(x.all.catchUpBytes.Load()) != 0 {
				t.Errorf("left over: %d watchers, %d groups, %d bytes", len(x.watchers), len(x.all.groups), x.memory.Bytes())
			}
		})
	}
}

func TestIdleSourcesLeaveRoomForEvents(t *testing.T) {
	x := newShareTest(t)
	o := x.all.sourceOptions(watchGroupKey{}, x.newest, x.memory.Budget())
	for err := error(nil); err == nil; {
		err = o.IdleMeter(2 << 10)
	}
	if err := o.Meter(o.BufferBytes); err != nil {
		t.Error(err)
	}
}
