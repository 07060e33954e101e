package router_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	loanShards      = 32
	loanBufferBytes = 64 << 10
	equalShareBytes = loanBufferBytes/2/loanShards + 1
)

// loanHarness plays nodes that obey their credit, and a reader.
type loanHarness struct {
	*watchHarness
	keys     []string // one in each shard
	newest   shard.Revision
	all, got []shard.Event
	passed   map[*watchAttempt]int // events of all
}

func newLoanHarness(t *testing.T, o router.WatchOptions) *loanHarness {
	o.After, o.BufferBytes = 1, loanBufferBytes
	w := &loanHarness{watchHarness: newWatchHarnessWith(t, loanShards, o), newest: 1, passed: map[*watchAttempt]int{}}
	for _, a := range w.attempts {
		w.keys = append(w.keys, string(a.span.Start[1:])+"\x01")
	}
	slices.Sort(w.keys)
	for _, key := range w.keys { // the first attempts got their credit before all shards were known
		w.attemptFor(key).fail(shard.ErrDropped)
		w.page(key)
	}
	return w
}

// write adds events, each with a revision of its own.
func (w *loanHarness) write(key string, events int) {
	for range events {
		w.newest++
		position := shard.EventPosition{Revision: w.newest, Key: shard.UserKey([]byte(key))}
		w.all = append(w.all, shard.Event{EventPosition: position})
	}
}

// page sends one response of a key's shard.
func (w *loanHarness) page(key string) {
	a := w.attemptFor(key)
	p := a.response(w.newest, 0)
	p.Result.Found = true
	for ; w.passed[a] < len(w.all); w.passed[a]++ {
		e := &w.all[w.passed[a]]
		if e.Revision <= a.after || !a.span.Contains(e.Key) {
			continue
		}
		if a.credit <= 0 {
			p.Result.Revision, p.Result.Found = e.Revision-1, false
			break
		}
		p.Result.Value = shard.AppendEvent(p.Result.Value, e, 0)
		a.credit -= e.Size(0)
	}
	w.net.SendResponses(a.address, p)
	w.env.Advance(time.Millisecond)
	if err := w.watch.CheckLoans(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *loanHarness) read() {
	if !w.waiting {
		w.waiting = true
		w.watch.Next(func(events []shard.Event, _ shard.Revision, err error) {
			w.waiting, w.got, w.err = false, append(w.got, events...), err
		})
	}
	w.env.Advance(time.Millisecond)
}

// roundTrip lets each shard send one response, and the nodes answer their questions.
func (w *loanHarness) roundTrip() {
	for _, key := range w.keys {
		w.page(key)
	}
	w.answerQuestions()
}

// drain requires that the reader gets all events, in order. It returns the number of round trips.
func (w *loanHarness) drain() (trips int) {
	w.t.Helper()
	for ; len(w.got) < len(w.all) && trips < 500; trips++ {
		w.roundTrip()
		w.read()
	}
	if !slices.EqualFunc(w.got, w.all, func(a, b shard.Event) bool { return shard.CompareEvents(a, b) == 0 }) {
		w.t.Fatalf("the reader's %d events differ from the %d written; error %v", len(w.got), len(w.all), w.err)
	}
	return trips
}

// quietBorrower returns an attempt that has borrowed, and has had no event since.
func (w *loanHarness) quietBorrower(key string) *watchAttempt {
	w.t.Helper()
	w.write(key, 400)
	w.drain()
	w.env.Advance(2 * time.Second)
	a := w.attemptFor(key)
	if a.credit < 4*equalShareBytes || a.cancelled {
		w.t.Fatalf("the borrower is %+v", a)
	}
	return a
}

func TestBusyShardBorrows(t *testing.T) {
	w := newLoanHarness(t, router.WatchOptions{})
	w.write(w.keys[5], 2000)
	const doublings = 5
	if trips, want := w.drain(), doublings+2000*w.all[0].Size(0)/(loanBufferBytes/4); trips > want {
		t.Errorf("%d round trips, want %d", trips, want)
	}
}

func TestQuietBorrowersAreRecalled(t *testing.T) {
	w := newLoanHarness(t, router.WatchOptions{})
	last := w.quietBorrower(w.keys[0])
	for _, key := range w.keys[1:6] {
		next := w.quietBorrower(key)
		if again := w.attemptFor(string(last.span.Start[1:])); !last.cancelled || again.credit > equalShareBytes {
			t.Fatalf("%+v follows %+v", again, last)
		}
		last = next
	}
}

func TestBorrowerIsRecalledWhileItHoldsAnEvent(t *testing.T) {
	w := newLoanHarness(t, router.WatchOptions{})
	quiet := w.quietBorrower(w.keys[0])
	w.write(w.keys[1], 1000)
	w.write(w.keys[0], 1) // it waits for all of those
	for !quiet.cancelled {
		w.roundTrip()
		if w.read(); len(w.got) == len(w.all) {
			t.Fatal("the borrower has kept its loan")
		}
	}
	w.drain()
}

// The revisions of a long silence may be compacted.
func TestRecallDoesNotResumeInThePast(t *testing.T) {
	w := newLoanHarness(t, router.WatchOptions{})
	quiet := w.quietBorrower(w.keys[0])
	w.newest += 1000
	compacted := w.newest
	w.write(w.keys[1], 400)
	for range 10 {
		w.page(w.keys[1])
	}
	if w.drain(); !quiet.cancelled || w.attemptFor(w.keys[0]).after < compacted {
		t.Errorf("%+v follows %+v", w.attemptFor(w.keys[0]), quiet)
	}
}

func TestLoansStayWithinTheBuffer(t *testing.T) {
	held := 0
	w := newLoanHarness(t, router.WatchOptions{Meter: func(bytes int) error { held += bytes; return nil }})
	idle := held
	w.quietBorrower(w.keys[0])
	for _, key := range slices.Backward(w.keys) { // the reader has stopped
		w.write(key, 150)
		for range 6 {
			w.page(key)
		}
		w.roundTrip()
		w.env.Advance(time.Second)
	}
	if bound := loanBufferBytes + loanShards*w.all[len(w.all)/2].Size(0); held-idle > bound || held-idle < bound*3/4 {
		t.Errorf("the watch holds %d bytes, want nearly %d", held-idle, bound)
	}
	w.drain()
}

func TestLoansAcrossSplitsMergesAndElections(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, w := rand.New(rand.NewPCG(seed, 0)), newLoanHarness(t, router.WatchOptions{Fragments: seed%2 == 0})
			for _, pair := range random.Perm(loanShards / 2)[:9] {
				left, right := w.keys[2*pair], w.keys[2*pair+1]
				for _, key := range []string{left, left + "z", right} {
					w.write(key, random.IntN(150))
				}
				for range 1 + random.IntN(6) {
					if w.roundTrip(); random.IntN(3) > 0 {
						w.read()
					}
				}
				switch random.IntN(3) {
				case 0:
					w.cluster.Split(shard.UserKey([]byte(left + "z")))
					w.cluster.Publish()
					w.keys = append(w.keys, left+"z")
					w.attemptFor(left).fail(shard.ErrDropped)
				case 1:
					err := &shard.WrongShardError{Descriptors: []shard.Descriptor{w.merge(left, right)}}
					w.attemptFor(left).fail(err)
					w.attemptFor(right).fail(err)
				default:
					w.attemptFor(left).fail(shard.ErrDropped)
				}
			}
			if w.drain(); w.router.Stats().WatchRecalls == 0 {
				t.Error("no loan was recalled")
			}
		})
	}
}
