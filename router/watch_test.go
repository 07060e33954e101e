package router_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// watchHarness is a watch of all keys. The test plays the nodes' feeds.
type watchHarness struct {
	*harness
	watch     *router.Watch
	attempts  []*watchAttempt
	questions []bundleQuestion // without an answer

	waiting bool // for Next
	answer  string
	err     error
}

// watchAttempt is what a node knows of a subscription.
type watchAttempt struct {
	w             *watchHarness
	address       string
	id            uint64
	span          shard.Span
	after, wanted shard.Revision
	credit        int
	cancelled     bool
	member        bool
	exclusiveFrom shard.Revision
}

func newWatchHarness(t *testing.T, shards, bufferBytes int) *watchHarness {
	return newWatchHarnessWith(t, shards, router.WatchOptions{After: 1, BufferBytes: bufferBytes})
}

func newWatchHarnessWith(t *testing.T, shards int, o router.WatchOptions,
	change ...func(*router.Config)) *watchHarness {
	o.Span = shard.UserSpan()
	w := &watchHarness{harness: newHarness(t, routertest.NewCluster(1, 3, shards), change...)}
	w.cluster.Answer = func(n shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
		address := w.cluster.AddressOf(n)
		if c.Kind == shard.KindWatchControl && c.Op.Sequence != 0 {
			w.questions = append(w.questions, bundleQuestion{address, c.Op.Sequence, c.Revision})
		}
		for _, a := range w.attempts {
			if c.Kind == shard.KindWatchControl && a.address == address && a.id == q.ID {
				a.credit, a.wanted, a.cancelled = a.credit+int(c.Bytes), max(a.wanted, c.Revision), c.Cancel
			}
		}
		if c.Kind != shard.KindWatch || q.Target.EpochVersion != w.cluster.ShardOf(c.Start).Descriptor.Epoch.Version {
			return shard.Response{}, c.Kind == shard.KindWatchControl
		}
		w.attempts = append(w.attempts, &watchAttempt{w: w, address: address, id: q.ID, span: shard.Span{Start: c.Start, End: c.End}, after: c.Revision, credit: int(c.Bytes)})
		return shard.Response{Result: shard.Result{Revision: c.Revision}}, true
	}
	var err error
	if w.watch, err = w.router.Watch(o); err != nil {
		t.Fatal(err)
	}
	w.env.Advance(time.Second)
	return w
}

// attemptFor returns the last attempt that covers a key.
func (w *watchHarness) attemptFor(key string) (last *watchAttempt) {
	for _, a := range w.attempts {
		if a.span.Contains(shard.UserKey([]byte(key))) {
			last = a
		}
	}
	return last
}

// expect checks the next answer of the watch; "" is none.
func (w *watchHarness) expect(want string) {
	w.t.Helper()
	if !w.waiting && w.answer == "" {
		w.waiting = true
		w.watch.Next(w.answered)
	}
	if w.env.Advance(time.Second); w.answer != want {
		w.t.Fatalf("the watch answers %q, want %q; error %v", w.answer, want, w.err)
	}
	w.answer = ""
}

func (w *watchHarness) answered(events []shard.Event, closed shard.Revision, err error) {
	for _, e := range events {
		w.answer += fmt.Sprintf("%s@%d ", e.Key[1:], e.Revision)
	}
	if w.waiting, w.err = false, err; err == nil {
		w.answer += fmt.Sprint("closed ", closed)
	}
}

// response returns a response with events of one revision.
func (a *watchAttempt) response(closed, revision shard.Revision, keys ...string) shard.Response {
	p := shard.Response{ID: a.id, Result: shard.Result{Revision: closed, Found: a.member, Count: uint64(a.exclusiveFrom)}}
	for _, key := range keys {
		e := shard.Event{EventPosition: shard.EventPosition{Revision: revision, Key: shard.UserKey([]byte(key))}}
		p.Result.Value = shard.AppendEvent(p.Result.Value, &e, 0)
		a.credit -= e.Size(0)
	}
	return p
}

func (a *watchAttempt) send(closed, revision shard.Revision, keys ...string) {
	a.w.net.SendResponses(a.address, a.response(closed, revision, keys...))
	a.w.env.Advance(time.Second)
}

// fail sends an error, and more responses in the same frame.
func (a *watchAttempt) fail(err error, more ...shard.Response) {
	a.w.net.SendResponses(a.address, append([]shard.Response{{ID: a.id, Err: err}}, more...)...)
	a.w.env.Advance(time.Second)
}

func TestWatchWaitsForEveryShard(t *testing.T) {
	w := newWatchHarness(t, 2, 0)
	left, right := w.attemptFor("a"), w.attemptFor("ü")
	left.send(5, 5, "a")
	left.send(7, 7, "b")
	if w.expect(""); right.wanted != 5 {
		t.Fatalf("the first question is for %d", right.wanted)
	}
	right.send(5, 4, "ü")
	if w.expect("ü@4 a@5 closed 5"); right.wanted != 7 {
		t.Fatalf("the second question is for %d", right.wanted)
	}
	right.send(9, 0)
	w.expect("b@7 closed 7")
	w.watch.RequestProgress(8)
	w.expect("")
	left.send(left.wanted, 0)
	w.expect("closed 8")
}

func TestWatchResumesInTheMiddleOfARevision(t *testing.T) {
	for name, interrupt := range map[string]func(*watchHarness, *watchAttempt){
		"busy": func(w *watchHarness, a *watchAttempt) { // the error stands for b, and the feed goes on
			if a.fail(shard.ErrBusy, a.response(5, 5, "c")); !a.cancelled {
				w.t.Error("the subscription stays on the node")
			}
		},
		"split": func(w *watchHarness, a *watchAttempt) {
			w.cluster.Split(shard.UserKey([]byte("x")))
			w.cluster.Publish()
			a.fail(shard.ErrDropped)
			child := w.attemptFor("x")
			if child.after != 3 || child == w.attemptFor("a") {
				w.t.Errorf("the child has %+v", child)
			}
			child.send(5, 0)
		},
		"broken stream": func(w *watchHarness, a *watchAttempt) { w.net.Break(a.address) },
		"leaving node":  func(w *watchHarness, a *watchAttempt) { w.net.SendNotice(a.address, true, w.cluster.Info(1).Nodes) },
		"silent node": func(w *watchHarness, a *watchAttempt) {
			if w.env.Advance(time.Minute); len(w.attempts) != 1 {
				w.t.Error("a node without events is given up")
			}
			w.net.Silent[a.address] = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWatchHarness(t, 1, 0)
			first := w.attemptFor("a")
			first.send(3, 3, "z")
			first.send(3, 5, "a")
			interrupt(w, first)
			w.env.Advance(10 * time.Second)
			second := w.attemptFor("a")
			if second == first || second.after != 3 {
				t.Fatalf("%+v follows %+v", second, first)
			}
			second.send(5, 5, "a", "b", "c")
			w.expect("z@3 a@5 b@5 c@5 closed 5")
		})
	}
}

func TestWatchGivesCreditOnlyForRoomOrAnOpenRevision(t *testing.T) {
	w := newWatchHarness(t, 1, 50) // less than an event
	a := w.attemptFor("a")
	if a.send(1, 2, "a"); a.credit <= 0 {
		t.Fatal("no credit for the rest of a revision")
	}
	if a.send(2, 2, "b"); a.credit > 0 {
		t.Fatal("credit for a full buffer")
	}
	a.fail(shard.ErrDropped)
	if a = w.attemptFor("a"); a.credit > 0 {
		t.Fatal("credit for a full buffer in the next attempt")
	}
	if w.expect("a@2 b@2 closed 2"); a.credit <= 0 {
		t.Fatal("no credit for an empty buffer")
	}
}

func TestWatchEnds(t *testing.T) {
	cause := errors.New("enough")
	for want, end := range map[error]func(*watchHarness){
		cause:              func(w *watchHarness) { w.watch.Cancel(cause) },
		shard.ErrCompacted: func(w *watchHarness) { w.attemptFor("ü").fail(&shard.CompactedError{Threshold: 3}) },
		router.ErrClosed:   func(w *watchHarness) { w.router.Close() },
	} {
		for _, parked := range []bool{false, true} {
			w := newWatchHarness(t, 2, 0)
			if parked { // Next after a delivery does not go through a turn
				w.attemptFor("a").send(5, 5, "a")
				w.attemptFor("ü").send(5, 0)
				w.expect("a@5 closed 5")
			}
			w.expect("")
			end(w)
			w.env.Advance(time.Second)
			if a := w.attemptFor("a"); !errors.Is(w.err, want) || !a.cancelled && w.net.Streams() > 0 {
				t.Errorf("error %v, want %v; %+v", w.err, want, a)
			}
		}
	}
}

func TestWatchDeliversWhatArrivedWhileItsReaderWasBusy(t *testing.T) {
	w := newWatchHarness(t, 1, 0)
	for revision := shard.Revision(5); revision < 8; revision++ {
		w.attemptFor("a").send(revision, revision, "a")
		w.expect(fmt.Sprintf("a@%d closed %[1]d", revision))
	}
}

func TestSlowShardDelaysNoQuestionToAnother(t *testing.T) {
	w := newWatchHarness(t, 3, 0)
	busy, quick, slow := w.attempts[0], w.attempts[1], w.attempts[2]
	busy.send(5, 5, "a")
	busy.send(7, 7, "a")
	if quick.send(5, 0); quick.wanted != 7 || slow.wanted != 5 {
		t.Errorf("the quick shard is asked for %d, the slow one for %d", quick.wanted, slow.wanted)
	}
}

func TestWatchReportsNoProgressInTheFuture(t *testing.T) {
	w := newWatchHarnessWith(t, 2, router.WatchOptions{After: 100})
	w.watch.RequestProgress(7)
	w.expect("closed 7")
}

func TestCreditAndCancellationCauseNoProbe(t *testing.T) {
	w := newWatchHarness(t, 1, 50)
	w.env.Advance(10 * time.Second)
	a, before := w.attemptFor("a"), w.net.InfoRequests
	a.send(2, 2, "a")
	w.net.LosesAnswers[a.address] = true // the fake node answers every control
	w.expect("a@2 closed 2")
	w.watch.Cancel(router.ErrClosed)
	if w.env.Advance(10 * time.Second); w.net.InfoRequests != before {
		t.Errorf("%d probes", w.net.InfoRequests-before)
	}
}

func TestWatchMetersItsMemory(t *testing.T) {
	var sum int
	var refusal error
	w := newWatchHarnessWith(t, 2, router.WatchOptions{After: 1, Meter: func(bytes int) error { sum += bytes; return refusal }})
	idle := sum
	if w.attemptFor("a").send(1, 2, "a"); idle < 2*2048 || sum <= idle {
		t.Fatalf("%d bytes when idle, %d with an open revision", idle, sum)
	}
	w.attemptFor("a").fail(shard.ErrDropped)
	w.attemptFor("a").send(2, 2, "a")
	w.attemptFor("ü").send(2, 0)
	if w.expect("a@2 closed 2"); sum != idle {
		t.Fatalf("%d bytes after the delivery, want %d", sum, idle)
	}
	refusal = errors.New("enough")
	w.attemptFor("a").send(3, 3, "a")
	if w.expect(""); w.err != refusal || sum != 0 || !w.attemptFor("ü").cancelled {
		t.Errorf("error %v, %d bytes, %+v", w.err, sum, w.attemptFor("ü"))
	}
}

func TestWatchMetersItsIdleMemorySeparately(t *testing.T) {
	var events, idle int
	var refusal error
	w := newWatchHarnessWith(t, 2, router.WatchOptions{After: 1,
		Meter:     func(bytes int) error { events += bytes; return refusal },
		IdleMeter: func(bytes int) error { idle += bytes; return nil }})
	if events != 0 || idle < 2*2048 {
		t.Fatalf("an idle watch has %d bytes of events and %d others", events, idle)
	}
	refusal = errors.New("enough")
	w.attemptFor("a").send(1, 2, "a")
	w.expect("")
	if w.err != refusal || events != 0 || idle != 0 {
		t.Errorf("error %v, %d bytes of events and %d others", w.err, events, idle)
	}
}

func TestAWatchIsNewUntilItsShardsHaveAnswered(t *testing.T) {
	h := newWatchHarness(t, 2, 0)
	answer, admitted, grown := h.cluster.Answer, 0, 0
	h.cluster.Answer = func(n shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
		return shard.Response{Err: shard.ErrBusy}, c.Kind == shard.KindWatch
	}
	_, err := h.router.Watch(router.WatchOptions{Span: shard.UserSpan(), After: 1,
		Admit:     func(bytes int) error { admitted += bytes; return nil },
		IdleMeter: func(bytes int) error { grown += bytes; return nil }})
	h.env.Advance(time.Minute)
	h.cluster.Split(shard.UserKey([]byte("x")))
	h.cluster.Publish()
	h.cluster.Answer = answer
	if h.env.Advance(time.Minute); err != nil || admitted/2048 != 3 || grown != 0 {
		t.Fatalf("a slow watch was admitted with %d bytes, and has grown by %d: %v", admitted, grown, err)
	}
	h.cluster.Split(shard.UserKey([]byte("y")))
	h.cluster.Publish()
	h.attemptFor("y").fail(shard.ErrDropped)
	if h.env.Advance(time.Second); admitted/2048 != 3 || grown/2048 != 1 {
		t.Errorf("after a split it was admitted with %d bytes, and has grown by %d", admitted, grown)
	}
}

func TestCheckReportsTheRefusalOfCachedShards(t *testing.T) {
	h, refusal, held := newWatchHarness(t, 3, 0), errors.New("enough"), 0
	meter := func(bytes int) error { held += bytes; return nil }
	w, err := h.router.Watch(router.WatchOptions{Span: shard.UserSpan(), After: 1, IdleMeter: meter,
		Meter: func(bytes int) error { t.Errorf("%d bytes count as events", bytes); return nil },
		Admit: func(bytes int) error {
			if held > 0 {
				return refusal
			}
			return meter(bytes)
		}})
	if err != nil {
		t.Fatal(err)
	}
	w.Check(func(result error) { err = result })
	if h.env.Advance(time.Second); err != refusal || held != 0 {
		t.Errorf("error %v, and %d bytes are left", err, held)
	}
}

// After lost packets TCP can hold up one stream for long, while its node answers on every new connection.
func TestWatchLeavesAStalledStream(t *testing.T) {
	w := newWatchHarness(t, 1, 50)
	first := w.attemptFor("a")
	w.net.Stall(first.address)
	if w.env.Advance(7 * time.Second); w.attemptFor("a") == first {
		t.Error("the watch still waits on the stalled stream")
	}
}

func TestOnlyQuestionsForProgressHaveVouchers(t *testing.T) {
	var vouched []shard.NodeID
	w := newWatchHarnessWith(t, 9, router.WatchOptions{After: 1}, func(c *router.Config) {
		c.Vouch = func(node shard.NodeID) { vouched = append(vouched, node) }
	})
	w.attempts[0].send(5, 5, "a")
	for _, a := range w.attempts[1:] {
		a.send(5, 0)
	}
	if len(vouched) > 0 {
		t.Errorf("vouchers for an event: %v", vouched)
	}
	w.watch.RequestProgress(7)
	w.env.Advance(time.Millisecond)
	if slices.Sort(vouched); !slices.Equal(vouched, []shard.NodeID{1, 2, 3}) {
		t.Errorf("vouchers for progress: %v", vouched)
	}
}
