package feed

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/shard"
)

// Steps run in random order, with little memory and credit. Writes arrive in any order until they are closed.
func TestSubscriptionsGetExactlyTheirEvents(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			const keys = 8
			random, memory := rand.New(rand.NewPCG(seed, 0)), []int{1, 400, 2000, 1 << 20}[seed%4]
			h := newHarness(t, memory)
			var clients []*client
			for range 1000 {
				h.hub.disk.mean = stepWaitMax * time.Duration(seed/4%2)
				clients = slices.DeleteFunc(clients, func(c *client) bool { return c.err == shard.ErrDropped })
				switch n := random.IntN(200); {
				case n < 4 || len(clients) == 0:
					clients = append(clients, h.subscribe(randomSpan(random, keys), shard.Revision(random.IntN(int(h.newest)+5)), shard.WatchFlags(random.IntN(6)), random.IntN(3)*200))
				case n < 6:
					h.stream.Control(clients[0].id, &shard.Command{Cancel: true})
					clients = clients[1:]
				case n < 7 && h.feed != nil && seed%3 == 0:
					h.feed.End(shard.ErrDropped)
				case n < 9:
					h.hub.Tick()
				case n < 30:
					h.write(h.closed+1+shard.Revision(random.IntN(4)), random.Perm(keys)[:1+random.IntN(5)]...)
				case n < 45:
					h.close(min(h.closed+2, h.last))
				case n < 50:
					h.newest++ // in another shard
					clients[random.IntN(len(clients))].control(0, h.newest)
				case n < 80:
					clients[random.IntN(len(clients))].control(random.IntN(800), 0)
				default:
					[]*envtest.Queue{h.queue, h.queue, h.pool, h.leader, h.oracle}[n%5].Step()
				}
				if used := max(int(h.hub.Stats().RingBytes), h.hub.mailBytes, h.hub.history.keptBytes*2/3); used > memory {
					t.Fatalf("%d bytes are used of %d", used, memory)
				}
			}
			for _, wanted := range []shard.Revision{0, h.newest} { // first only the questions that are open
				for _, c := range clients {
					c.control(1<<20, wanted)
					if h.run(); c.err != shard.ErrDropped && (c.err != nil || c.closed < c.wanted) {
						t.Errorf("closed up to %d, want %d: %v", c.closed, c.wanted, c.err)
					}
				}
			}
		})
	}
}

// A client cannot deliver or drop the events of a revision that is not closed. A node's budget of watches would evict it.
func TestLargeRevisionIsClosedForOneSubscriptionAfterTheOther(t *testing.T) {
	h := newHarness(t, 0)
	open, most, events := map[uint64]bool{}, 0, 0
	for id := range uint64(10) {
		c := shard.Command{Start: key(0), End: key(2), Bytes: shard.WatchCreditMax}
		err := h.stream.Subscribe(id+1, &c, 0, h, func(p shard.Response) {
			if events += len(p.Result.Value) / unsentSizeMax; p.Result.Revision > 0 {
				delete(open, p.ID)
			} else if len(p.Result.Value) > 0 {
				open[p.ID] = true
				most = max(most, len(open))
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	h.run()
	h.last, h.closed = 1, 1
	h.publish([]shard.Event{{EventPosition: shard.EventPosition{Revision: 1, Key: key(0)}, KeyMeta: shard.KeyMeta{Version: 1}, Value: make([]byte, unsentSizeMax)}})
	if h.run(); events != 10 || most > 1 || len(open) > 0 {
		t.Errorf("%d events; the revision was open for %d subscriptions at once, and still is for %d", events, most, len(open))
	}
}

func TestOnlyATickTellsOfOtherKeys(t *testing.T) {
	h := newHarness(t, 0)
	c := h.subscribe(shard.Span{Start: key(0), End: key(1)}, 0, 0, 1000)
	h.run()
	h.put(0)
	if h.put(1); c.events != 1 || c.closed != 1 || h.hub.Stats().DiskReads != 0 {
		t.Fatalf("%+v, %+v", c, h.hub.Stats())
	}
	h.hub.Tick()
	if h.run(); c.closed != 2 {
		t.Errorf("closed up to %d after a tick", c.closed)
	}
}

func TestQuietSubscriptionDoesNotFallBehindTheGCThreshold(t *testing.T) {
	h := newHarness(t, 200) // one event
	c := h.subscribe(shard.Span{Start: key(0), End: key(1)}, 0, 0, 1000)
	h.run()
	h.put(1)
	h.threshold = h.closed
	if h.put(0, 1); c.err != nil || c.events != 1 || h.hub.Stats().DiskReads != 1 {
		t.Errorf("%+v, %+v", c, h.hub.Stats())
	}
}

func TestQuestionForTheFutureEndsOnlyItsSubscription(t *testing.T) {
	h := newHarness(t, 0)
	h.newest = 5
	good, bad := h.subscribe(shard.UserSpan(), 0, 0, 1), h.subscribe(shard.UserSpan(), 0, 0, 1)
	good.control(0, 5)
	bad.control(0, 6)
	if h.run(); good.closed != 5 || good.err != nil || !errors.Is(bad.err, shard.ErrFutureRevision) {
		t.Errorf("%+v, %+v", good, bad)
	}
}

func TestSubscriptionsThatAreBehindNeedTheirHistory(t *testing.T) {
	h := newHarness(t, 1)
	for range 5 {
		h.put(0)
	}
	older, newer := h.subscribe(shard.UserSpan(), 1, 0, 0), h.subscribe(shard.UserSpan(), 2, 0, 0)
	if h.run(); h.feed.Needed() != 1 {
		t.Errorf("revision %d is needed", h.feed.Needed())
	}
	h.threshold = 2
	older.control(1000, 0)
	for _, want := range []shard.Revision{2, shard.MaxRevision} {
		h.run()
		h.hub.Tick()
		if h.run(); h.feed.Needed() != want {
			t.Errorf("revision %d is needed, want %d", h.feed.Needed(), want)
		}
		newer.control(1000, 0)
	}
	if !errors.Is(older.err, shard.ErrCompacted) || newer.events != 3 {
		t.Errorf("%+v, %+v", older, newer)
	}
}

func TestSubscribeRefuses(t *testing.T) {
	h := newHarness(t, 0)
	var invalid *shard.InvalidError
	c := h.subscribe(shard.UserSpan(), 0, 0, 0)
	subscribe := func(id uint64) error { return h.stream.Subscribe(id, &c.command, 0, h, nil) }
	if !errors.As(subscribe(0), &invalid) || !errors.As(subscribe(c.id), &invalid) {
		t.Error("an ID is accepted that is 0 or in use")
	}
	var log strings.Builder
	h.hub.cfg.Logger, h.hub.cfg.SubscriptionBytes = slog.New(slog.NewTextHandler(&log, nil)), 1<<20
	h.hub.subscriptionBytes += 1 << 20
	if err := subscribe(2); err != shard.ErrBusy {
		t.Errorf("on a full node: %v", err)
	}
	h.hub.subscriptionBytes -= 1 << 20
	h.stream.bytes += 1 << 19
	if err := subscribe(2); !errors.As(err, &invalid) {
		t.Errorf("on a full stream: %v", err)
	}
	if strings.Count(log.String(), "raise --memory") != 1 {
		t.Errorf("two refusals have logged %q", &log)
	}
	h.stream.Close()
	if err := subscribe(2); err != shard.ErrDropped {
		t.Errorf("on a closed stream: %v", err)
	}
}

func TestFloodOfControlsIsBounded(t *testing.T) {
	h := newHarness(t, 0)
	c := h.subscribe(shard.UserSpan(), 0, 0, 0)
	for range 100 {
		h.stream.Control(c.id, &shard.Command{Bytes: 1 << 63})
	}
	mail, turns := len(h.hub.inbox.subscriptions), h.queue.Len()
	h.run()
	if credit := h.stream.subscriptions[c.id].credit; mail != 1 || turns != 1 || credit != shard.WatchCreditMax {
		t.Errorf("%d in the inbox, %d turns, credit %d", mail, turns, credit)
	}
}

func TestSpanIndexGivesBackItsMap(t *testing.T) {
	var index spanIndex
	var all []*subscription
	for i := range 150 {
		all = append(all, &subscription{span: shard.Span{Start: key(i), End: append(key(i), 0)}})
		index.add(all[i], uint64(i))
	}
	large := reflect.ValueOf(index.keys).UnsafePointer()
	for _, s := range all[10:] {
		index.remove(s)
	}
	if reflect.ValueOf(index.keys).UnsafePointer() == large {
		t.Error("10 keys are in the map that grew for 150")
	}
	if !slices.Equal(index.all(), all[:10]) {
		t.Error("the remaining subscriptions have changed")
	}
}

func TestSpanIndexAgreesWithAList(t *testing.T) {
	const keys = 50
	random := rand.New(rand.NewPCG(1, 0))
	var index spanIndex
	var all []*subscription
	for serial := range uint64(3000) {
		if i := random.IntN(100); i < len(all) {
			index.remove(all[i])
			all = slices.Delete(all, i, i+1)
		} else {
			all = append(all, &subscription{span: randomSpan(random, keys)})
			index.add(all[len(all)-1], serial)
		}
		k := key(random.IntN(keys))
		got := index.appendContaining(nil, k)
		slices.SortFunc(got, func(a, b *subscription) int { return int(a.serial) - int(b.serial) })
		want := slices.DeleteFunc(slices.Clone(all), func(s *subscription) bool { return !s.span.Contains(k) })
		if !slices.Equal(got, want) || len(index.all()) != len(all) {
			t.Fatalf("step %d: %d spans of %d contain %q, want %d of %d", serial, len(got), len(index.all()), k, len(want), len(all))
		}
	}
}

func TestBatchedEventsWaitOnlyWhileNobodyNeedsThem(t *testing.T) {
	h := newHarness(t, 1<<20)
	batched := h.subscribe(shard.UserSpan(), 0, shard.WatchBatched, shard.WatchCreditMax)
	h.run()
	expect := func(when string, events int) {
		t.Helper()
		if h.run(); batched.events != events {
			t.Fatalf("%s: %d events, want %d", when, batched.events, events)
		}
	}
	h.put(0)
	h.put(1)
	expect("before the delay", 0)
	h.hub.cfg.Env.(*envtest.Env).Advance(batchDelay)
	expect("after the delay", 2)

	h.put(2)
	h.newest++ // in another shard
	batched.control(0, h.newest)
	if expect("after a question", 3); batched.closed != h.newest {
		t.Fatalf("closed up to %d, want %d", batched.closed, h.newest)
	}

	prompt := h.subscribe(shard.UserSpan(), h.newest, 0, shard.WatchCreditMax)
	h.run()
	h.put(3)
	expect("beside another watch", 4)
	h.stream.Control(prompt.id, &shard.Command{Cancel: true})
	h.run()
	h.put(4)
	expect("after its end", 4)
}

func TestFeedThatEndsTellsItsClosedRevision(t *testing.T) {
	h := newHarness(t, 0)
	quiet := h.subscribe(shard.Span{Start: key(0), End: key(1)}, 0, 0, 1000)
	h.run()
	h.close(1000)
	h.feed.End(shard.ErrBusy)
	if h.run(); quiet.closed != 1000 || quiet.err != shard.ErrBusy {
		t.Errorf("%+v", quiet)
	}
}

func TestTrimDropsOldEventsAndLosesNone(t *testing.T) {
	h := newHarness(t, 0)
	span := shard.Span{Start: key(0), End: key(8)}
	prompt, stalled := h.subscribe(span, 0, 0, 1<<20), h.subscribe(span, 0, 0, 0)
	for h.run(); h.hub.Stats().RingBytes <= ringBytesUntrimmed; {
		h.put(0, 1, 2, 3, 4, 5, 6, 7)
	}
	for range 2 {
		h.hub.TrimRings()
		h.run()
		h.put(0)
	}
	if n, reads := len(h.feed.ring.events), h.hub.Stats().DiskReads; n != 2 || reads > 0 {
		t.Errorf("the ring has %d events, after %d reads of the disk", n, reads)
	}
	stalled.control(1<<20, 0)
	h.run()
	if prompt.events != len(h.events) || stalled.events != len(h.events) {
		t.Errorf("the clients have %d and %d of %d events", prompt.events, stalled.events, len(h.events))
	}
}
