package router_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestFragmentsBeginWhenEveryShardIsReady(t *testing.T) {
	w := newWatchHarnessWith(t, 2, router.WatchOptions{After: 1, BufferBytes: 250, Fragments: true})
	left, right := w.attemptFor("a"), w.attemptFor("ü")
	if right.send(4, 5, "ü1", "ü2", "ü3"); right.credit > 0 {
		t.Fatal("credit for a full buffer")
	}
	left.send(4, 3, "z")
	w.expect("z@3 closed 4")
	w.expect("") // left may be sweeping
	left.send(4, 5, "a", "b")
	w.expect("a@5 closed 4")
	left.send(6, 5, "c")
	if w.expect("b@5 c@5 ü1@5 ü2@5 closed 4"); right.credit <= 0 {
		t.Fatal("no credit for the rest")
	}
	right.send(5, 0)
	w.expect("ü3@5 closed 5")
}

func TestRevisionWithinTheBufferIsNotDivided(t *testing.T) {
	w := newWatchHarnessWith(t, 2, router.WatchOptions{After: 1, BufferBytes: 350, Fragments: true})
	left, right := w.attemptFor("a"), w.attemptFor("ü")
	right.send(5, 0)
	if left.send(4, 5, "a", "b", "c"); left.credit <= 0 {
		t.Fatal("no credit for the rest of a revision")
	}
	w.expect("")
	left.send(5, 5, "d")
	w.expect("a@5 b@5 c@5 d@5 closed 5")
}

// Shards end their sweeps one after the other. Each one's events would fit into the buffer.
func TestShardsThatCloseEarlyFillTheBuffer(t *testing.T) {
	w := newWatchHarnessWith(t, 3, router.WatchOptions{After: 1, BufferBytes: 350, Fragments: true})
	first, second := w.attempts[0], w.attempts[1]
	first.send(5, 5, "1", "2", "3")
	if second.send(4, 5, second.key()+"1", second.key()+"2"); second.credit > 0 {
		t.Error("credit for a full buffer")
	}
}

func TestResumeWithinRevision(t *testing.T) {
	w := newWatchHarnessWith(t, 1, router.WatchOptions{After: 1, BufferBytes: 1, Fragments: true})
	w.attemptFor("a").send(4, 5, "a", "b", "c")
	w.expect("a@5 b@5 closed 4")
	w.attemptFor("a").fail(shard.ErrDropped)
	w.attemptFor("a").send(4, 5, "a", "b")
	w.expect("")
	w.attemptFor("a").send(5, 5, "c", "d")
	w.expect("c@5 d@5 closed 5")
}

// The nodes obey their credit, fail at random, and have large revisions between small ones.
func TestFragmentsAreExactAndBounded(t *testing.T) {
	cputest.Long(t)
	const shards, bufferBytes, newest = 4, 2000, 8
	for seed := range uint64(5) {
		random, held, most := rand.New(rand.NewPCG(seed, 0)), 0, 0
		w := newWatchHarnessWith(t, shards, router.WatchOptions{After: 1, BufferBytes: bufferBytes, Fragments: true,
			Meter: func(bytes int) error { held += bytes; most = max(most, held); return nil }})
		idle, keys := held, []string{}
		for _, a := range w.attempts {
			keys = append(keys, string(a.span.Start[1:])+"\x01")
		}
		slices.Sort(keys)
		var all, got []shard.Event
		for revision := shard.Revision(2); revision <= newest; revision++ {
			for _, key := range keys {
				for n := range []int{0, 1, 400}[random.IntN(3)] {
					all = append(all, shard.Event{EventPosition: shard.EventPosition{Revision: revision, Key: shard.UserKey(fmt.Appendf(nil, "%s%03d", key, n))}})
				}
			}
		}
		var closed shard.Revision
		var read func()
		read = func() {
			w.watch.Next(func(events []shard.Event, upTo shard.Revision, err error) {
				if got, closed = append(got, events...), upTo; err == nil {
					w.env.AfterFunc(time.Duration(random.IntN(5))*time.Millisecond, w.env.NewQueue("reader"), read)
				}
			})
		}
		read()
		w.watch.RequestProgress(newest)
		sent := map[*watchAttempt]int{}
		for round := 0; closed < newest; round++ {
			if round > 2000 {
				t.Fatalf("seed %d: stuck at %d with %d of %d events", seed, closed, len(got), len(all))
			}
			if a := w.attemptFor(keys[random.IntN(shards)]); random.IntN(40) == 0 {
				a.fail(shard.ErrDropped)
			} else {
				sent[a] += a.sendWithinCredit(all, sent[a], newest)
			}
		}
		if !slices.EqualFunc(got, all, func(a, b shard.Event) bool { return shard.CompareEvents(a, b) == 0 }) {
			t.Fatalf("seed %d: %d events, want %d", seed, len(got), len(all))
		}
		if bound := 2*bufferBytes + shards*(bufferBytes+200); most-idle > bound || held != idle {
			t.Errorf("seed %d: at most %d bytes, want %d; %d are left", seed, most-idle, bound, held-idle)
		}
	}
}

// sendWithinCredit sends the attempt's next events, of which some were sent before. It returns their number.
func (a *watchAttempt) sendWithinCredit(all []shard.Event, before int, closed shard.Revision) (n int) {
	due := slices.DeleteFunc(slices.Clone(all), func(e shard.Event) bool { return e.Revision <= a.after || !a.span.Contains(e.Key) })[before:]
	p := a.response(closed, 0)
	for ; n < len(due) && a.credit > 0; n++ {
		p.Result.Value = shard.AppendEvent(p.Result.Value, &due[n], 0)
		a.credit -= due[n].Size(0)
	}
	if n < len(due) {
		p.Result.Revision = due[n].Revision - 1
	}
	a.w.net.SendResponses(a.address, p)
	a.w.env.Advance(time.Millisecond)
	return n
}
