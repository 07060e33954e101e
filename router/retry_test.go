package router_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// seenAttempt is an attempt that reached the leader which it names.
type seenAttempt struct {
	node   shard.NodeID
	id     shard.OpID
	start  shard.Revision
	marked bool
}

// recordAttempts records the attempts of writes to user keys. It fails the test if an unmarked
// attempt is executed after a marked one of the same operation.
func (w *harness) recordAttempts(answer func(shard.NodeID, *shard.Command) (shard.Response, bool)) *[]seenAttempt {
	var all []seenAttempt
	marked := map[shard.OpID]bool{}
	w.cluster.Change(func() {
		w.cluster.Answer = func(n shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
			s := w.cluster.ShardOf(c.RoutingKey())
			if m, _ := s.Descriptor.ReplicaOn(n); !c.Kind.IsWrite() || c.System() || m.ID != s.Leader || q.Target.Term != s.Term {
				return shard.Response{}, false
			}
			all = append(all, seenAttempt{n, c.Op, c.StartRevision, c.Retry})
			if marked[c.Op] && !c.Retry {
				w.t.Errorf("an unmarked attempt after a marked one: %+v", all)
			}
			marked[c.Op] = marked[c.Op] || c.Retry
			if answer == nil {
				return shard.Response{}, false
			}
			return answer(n, c)
		}
	})
	return &all
}

// writesApplied returns how often writes took effect altogether.
func (w *harness) writesApplied() (n int) {
	for _, times := range w.cluster.Executed() {
		n += times
	}
	return n
}

// A write whose answer is lost is sent again. It takes effect once, whether the first attempt did
// or not.
func TestLostAnswerIsRetried(t *testing.T) {
	for name, lose := range map[string]func(w *harness, address string){
		"the answer was lost": func(w *harness, address string) { w.net.LosesAnswers[address] = true },
		"the attempt was lost": func(w *harness, address string) {
			w.net.Silent[address] = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWarmHarness(t, 1)
			before := w.writesApplied()
			seen := w.recordAttempts(nil)
			address := w.leaderOf("a")
			lose(w, address)
			p := w.do(put("a", "v"), 0)
			w.env.Advance(10 * time.Millisecond)
			if p.done {
				t.Fatal("done without an answer")
			}
			clear(w.net.LosesAnswers)
			clear(w.net.Silent)
			w.net.Break(address)
			res := p.ok()
			got := w.do(get("a"), 0).ok()
			if string(got.Value) != "v" || got.Revision != res.Revision || w.writesApplied() != before+1 {
				t.Errorf("written at %d, read %q at %d, %d effects", res.Revision, got.Value, got.Revision, w.writesApplied()-before)
			}
			last := (*seen)[len(*seen)-1]
			if !last.marked {
				t.Errorf("the last attempt carries no mark: %+v", *seen)
			}
			for _, a := range *seen {
				if a.id != last.id || a.start != last.start {
					t.Errorf("attempts of one operation differ: %+v", *seen)
				}
			}
			if s := w.router.Stats(); s.Undetermined != 0 || s.RetriesUnanswered != 1 {
				t.Errorf("%+v", s)
			}
		})
	}
}

// The second attempt returns the outcome of the first, for each kind of write.
func TestTheOutcomeIsThatOfTheFirstAttempt(t *testing.T) {
	key := func(k string) []byte { return shard.UserKey([]byte(k)) }
	for name, cmd := range map[string]shard.Command{
		"put":    put("a", "v"),
		"delete": {Kind: shard.KindDelete, Key: key("a")},
		"swap": {Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareValue, Key: key("a"), Value: []byte("old")}},
			Then: []shard.BatchOp{{Kind: shard.KindPut, Key: key("a"), Value: []byte("v")}}},
		"delete-range": {Kind: shard.KindDeleteRange, Start: key("a"), End: key("c"), Limit: 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWarmHarness(t, 1)
			w.do(put("a", "old"), 0).ok()
			w.do(put("b", "old"), 0).ok()
			before := w.writesApplied()
			first := true
			w.recordAttempts(func(_ shard.NodeID, c *shard.Command) (shard.Response, bool) {
				if first {
					first = false
					w.net.LosesAnswers[w.leaderOf("a")] = true
				}
				return shard.Response{}, false
			})
			p := w.do(cmd, 0)
			w.env.Advance(10 * time.Millisecond)
			clear(w.net.LosesAnswers)
			w.net.Break(w.leaderOf("a"))
			res := p.ok()
			if w.writesApplied() != before+1 || res.Revision == 0 {
				t.Errorf("%+v, %d effects", res, w.writesApplied()-before)
			}
			switch cmd.Kind {
			case shard.KindBatch:
				if !res.Found {
					t.Error("the compare does not hold after its own write")
				}
			case shard.KindDeleteRange:
				if res.Count != 1 || string(res.Resume) != "\x02a\x00" || !w.do(get("b"), 0).ok().Found {
					t.Errorf("%+v", res)
				}
			}
		})
	}
}

// An unmarked attempt that is delayed until a marked one was answered has no effect.
func TestDelayedFirstAttemptHasNoEffect(t *testing.T) {
	w := newWarmHarness(t, 1)
	before := w.writesApplied()
	w.recordAttempts(nil)
	address := w.leaderOf("a")
	w.net.Stall(address)
	p := w.do(put("a", "first"), 0)
	w.env.Advance(10 * time.Millisecond)
	w.net.Break(address)
	res := p.ok()
	// The delayed attempt would undo this write.
	w.do(put("a", "second"), 0).ok()
	w.net.Release()
	w.env.Advance(time.Second)
	if got := w.do(get("a"), 0).ok(); string(got.Value) != "second" || got.Revision <= res.Revision || w.writesApplied() != before+2 {
		t.Errorf("read %q at %d, %d effects", got.Value, got.Revision, w.writesApplied()-before)
	}
}

// No operation is sent before the server handshake, so the node knows which streams are older.
func TestNoOperationBeforeTheServerHandshake(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	accepted := map[string]bool{}
	last := uint64(0)
	w.net.OnFrame = func(address string, frame []byte) {
		if h, err := shard.DecodeClientHandshake(frame); err == nil {
			if h.Stream <= last {
				t.Errorf("stream %d is opened after stream %d", h.Stream, last)
			}
			last, accepted[address] = h.Stream, false
			w.env.After(2*w.net.Latency-1, func() { accepted[address] = true })
			return
		}
		if !accepted[address] {
			t.Errorf("a frame to %s before the server handshake", address)
		}
	}
	w.warm()
	for i := range 3 {
		w.net.Break(w.cluster.AddressOf(shard.NodeID(i + 1)))
		w.do(put("a", "v"), 0).ok()
	}
}

func TestARetryAfterALeaderChange(t *testing.T) {
	for _, tookEffect := range []bool{true, false} {
		t.Run(fmt.Sprint("the old leader's attempt took effect: ", tookEffect), func(t *testing.T) {
			w := newWarmHarness(t, 1)
			before := w.writesApplied()
			seen := w.recordAttempts(nil)
			old := w.leaderOf("a")
			if tookEffect {
				w.net.LosesAnswers[old] = true
			} else {
				w.net.Stall(old)
			}
			p := w.do(put("a", "v"), 0)
			w.env.Advance(10 * time.Millisecond)
			w.cluster.Change(func() { w.shardOf("a").Lead(w.shardOf("a").Leader%3 + 1) })
			w.net.Down[old] = true
			w.net.Break(old)
			p.ok()
			clear(w.net.Down)
			clear(w.net.LosesAnswers)
			w.net.Release() // the first attempt names another term
			w.env.Advance(time.Second)
			if w.writesApplied() != before+1 {
				t.Errorf("%d effects by %+v", w.writesApplied()-before, *seen)
			}
			if last := (*seen)[len(*seen)-1]; tookEffect && (!last.marked || len(*seen) < 2 || last.node == (*seen)[0].node) {
				t.Errorf("attempts %+v", *seen)
			}
		})
	}
}

// A write is sent again if the server does not know its outcome.
func TestServersThatDoNotKnowTheOutcome(t *testing.T) {
	for _, cause := range []error{shard.ErrUndetermined, shard.ErrStopped, &shard.InternalError{Reason: "test"}} {
		t.Run(cause.Error(), func(t *testing.T) {
			w := newWarmHarness(t, 1)
			before := w.writesApplied()
			left := 3
			seen := w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
				left--
				return shard.Response{Err: cause}, left >= 0
			})
			w.do(put("a", "v"), 0).ok()
			if n := len(*seen); n != 4 || (*seen)[0].marked || !(*seen)[1].marked || !(*seen)[3].marked || w.writesApplied() != before+1 {
				t.Errorf("attempts %+v, %d effects", *seen, w.writesApplied()-before)
			}
			// The caller gets the error after MaxRetries.
			left, *seen = 1000, nil
			p := w.doWith(put("a", "v"), router.Options{MaxRetries: 5}).wait()
			if len(*seen) != 6 || errors.Is(p.err, shard.ErrUndetermined) != (cause != shard.ErrStopped) {
				t.Errorf("%v after attempts %+v", p.err, *seen)
			}
		})
	}
}

// If an answer was lost, the refusal of a later attempt does not prove that the write had no
// effect. Later attempts keep the mark.
func TestARefusalAfterALostAnswer(t *testing.T) {
	for _, c := range []struct {
		refusal error
		final   bool
	}{
		{&shard.InvalidError{Field: "key", Reason: "test"}, true}, {shard.ErrSpansShards, true}, {shard.ErrMalformed, true}, {shard.ErrRangeTooWide, true}, {&shard.DiskFullError{Node: 3}, true},
		{shard.ErrBusy, false}, {shard.ErrDropped, false}, {shard.ErrNoRevision, false}, {shard.ErrUnavailable, false},
		{&shard.NotLeaderError{Shard: 2}, false}, {&shard.WrongShardError{Shard: 2}, false},
	} {
		t.Run(c.refusal.Error(), func(t *testing.T) {
			w := newWarmHarness(t, 1)
			answers := []error{shard.ErrUndetermined, c.refusal}
			seen := w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
				if len(answers) == 0 {
					return shard.Response{}, false
				}
				err := answers[0]
				answers = answers[1:]
				return shard.Response{Err: err}, true
			})
			p := w.do(put("a", "v"), 0)
			if c.final {
				p.fails([]error{shard.ErrUndetermined})
				return
			}
			p.ok()
			if n := len(*seen); n != 3 || !(*seen)[1].marked || !(*seen)[2].marked {
				t.Errorf("attempts %+v", *seen)
			}
		})
	}
}

// A node with an older binary cannot decode the command, so it cannot say which version that needs.
func TestCommandThatAnOlderNodeCannotDecodeSaysToFinalize(t *testing.T) {
	for gets, want := range map[int]string{10_000: "malformed", 10_001: "kiloraft upgrade finalize"} {
		w := newWarmHarness(t, 1)
		w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
			return shard.Response{Err: shard.ErrMalformed}, true
		})
		ops := slices.Repeat([]shard.BatchOp{{Kind: shard.KindGet, Key: put("a", "").Key}}, gets)
		p := w.do(shard.Command{Kind: shard.KindBatch, Then: ops}, 0)
		p.wait()
		if !strings.Contains(fmt.Sprint(p.err), want) {
			t.Errorf("%d operations: %v", gets, p.err)
		}
	}
}

// A marked attempt whose answer is lost may still arrive, and find the lease granted again.
func TestADeadLeaseDecidesAPutUnlessAMarkedAttemptIsLost(t *testing.T) {
	for _, lost := range []int{1, 2} {
		w := newWarmHarness(t, 1)
		attempts := 0
		w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
			if attempts++; attempts <= lost {
				return shard.Response{Err: shard.ErrUndetermined}, true
			}
			return shard.Response{Err: shard.ErrLeaseNotFound}, true
		})
		err := w.do(put("a", "v"), 0).wait().err
		if !errors.Is(err, shard.ErrLeaseNotFound) || errors.Is(err, shard.ErrUndetermined) != (lost > 1) {
			t.Errorf("after %d lost answers: %v", lost, err)
		}
	}
}

func TestWithoutRetriesALostAnswerIsUndetermined(t *testing.T) {
	w := newWarmHarness(t, 1)
	seen := w.recordAttempts(nil)
	address := w.leaderOf("a")
	w.net.LosesAnswers[address] = true
	p := w.doWith(put("a", "v"), router.Options{MaxRetries: -1})
	w.env.Advance(10 * time.Millisecond)
	clear(w.net.LosesAnswers)
	w.net.Break(address)
	p.fails([]error{shard.ErrUndetermined})
	w.env.Advance(time.Second)
	if len(*seen) != 1 || (*seen)[0].marked {
		t.Errorf("attempts %+v", *seen)
	}
}

// Keys of the system keyspace have no versions in which to find an earlier attempt.
func TestSystemWritesAreNotRepeated(t *testing.T) {
	w := newWarmHarness(t, 1)
	span := shard.SystemSpan()
	cmd := shard.Command{Kind: shard.KindPut, Key: append(append([]byte{}, span.Start...), "set/x"...), Value: []byte("v")}
	w.do(cmd, 0).ok()
	attempts := 0
	w.cluster.Change(func() {
		w.cluster.Answer = func(_ shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
			if c.Kind == shard.KindPut {
				attempts++
			}
			return shard.Response{Err: shard.ErrUndetermined}, c.Kind == shard.KindPut
		}
	})
	w.do(cmd, 0).fails([]error{shard.ErrUndetermined})
	if attempts != 1 {
		t.Errorf("%d attempts", attempts)
	}
}

// A deadline ends a write between two attempts, as undetermined if an answer was lost.
func TestADeadlineDuringARetry(t *testing.T) {
	undetermined := []error{shard.ErrUndetermined, context.DeadlineExceeded}
	const timeout = 100 * time.Millisecond
	onTime := func(t *testing.T, p *pending) {
		t.Helper()
		if p.took < timeout || p.took > timeout+2*router.Tick {
			t.Errorf("the deadline of %v ended the write after %v", timeout, p.took)
		}
	}
	t.Run("backing off", func(t *testing.T) {
		w := newWarmHarness(t, 1)
		first := true
		w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
			err := error(shard.ErrBusy)
			if first {
				err, first = shard.ErrUndetermined, false
			}
			return shard.Response{Err: err}, true
		})
		p := w.do(put("a", "v"), timeout)
		p.fails(undetermined)
		onTime(t, p)
	})
	t.Run("the last answer is lost too", func(t *testing.T) {
		w := newWarmHarness(t, 1)
		address := w.leaderOf("a")
		w.net.LosesAnswers[address] = true
		p := w.do(put("a", "v"), timeout)
		w.env.Advance(10 * time.Millisecond)
		w.net.Break(address)
		p.fails(undetermined)
		onTime(t, p)
	})
	t.Run("no node can be reached", func(t *testing.T) {
		w := newWarmHarness(t, 1)
		p := w.do(put("a", "v"), timeout)
		w.env.Advance(w.net.Latency / 2)
		for i := range 3 {
			w.net.Down[w.cluster.AddressOf(shard.NodeID(i+1))] = true
			w.net.Break(w.cluster.AddressOf(shard.NodeID(i + 1)))
		}
		p.fails(undetermined)
		onTime(t, p)
	})
	t.Run("closed", func(t *testing.T) {
		w := newWarmHarness(t, 1)
		w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
			return shard.Response{Err: shard.ErrUndetermined}, true
		})
		p := w.do(put("a", "v"), 0)
		w.env.Advance(50 * time.Millisecond)
		w.router.Close()
		p.fails([]error{router.ErrClosed, shard.ErrUndetermined})
	})
}

// An operation that the caller chose takes effect once, whichever clients send it.
func TestOperationRepeatedByAnotherClient(t *testing.T) {
	w := newWarmHarness(t, 1)
	before := w.writesApplied()
	seen := w.recordAttempts(nil)
	start := w.do(shard.Command{Kind: shard.KindAllocate, Limit: 1}, 0).ok().Revision
	op := router.Operation{ID: shard.OpID{Session: 99, Sequence: 7}, StartRevision: start}
	w.net.LosesAnswers[w.leaderOf("a")] = true
	first := w.doWith(put("a", "v"), router.Options{Operation: op, Timeout: 10 * time.Millisecond})
	first.fails([]error{shard.ErrUndetermined})
	clear(w.net.LosesAnswers)
	wrote := w.do(get("a"), 0).ok().Revision
	w.do(put("a", "later"), 0).ok()

	r := router.New(router.Config{Env: w.env, Dialer: w.net, Endpoints: []string{w.cluster.AddressOf(2)}, Logger: quiet()})
	other := &harness{t: t, env: w.env, net: w.net, cluster: w.cluster, router: r}
	if res := other.doWith(put("a", "v"), router.Options{Operation: op}).ok(); res.Revision != wrote {
		t.Errorf("the second client got revision %d, the write has %d", res.Revision, wrote)
	}
	if got := w.do(get("a"), 0).ok(); string(got.Value) != "later" || w.writesApplied() != before+2 {
		t.Errorf("%q, %d effects", got.Value, w.writesApplied()-before)
	}
	for _, a := range *seen {
		if a.id == op.ID && (!a.marked || a.start != start) {
			t.Errorf("an attempt of a chosen operation: %+v", a)
		}
	}
	var invalid *shard.InvalidError
	if p := other.doWith(put("a", "something else"), router.Options{Operation: op}).wait(); !errors.As(p.err, &invalid) || invalid.Field != "operation" || errors.Is(p.err, shard.ErrUndetermined) {
		t.Errorf("the same operation with another value: %v", p.err)
	}
	// Once it is older than the retention no attempt can find out more, and the caller gets the
	// error at once.
	w.cluster.Change(func() { w.cluster.GCThreshold = start + 1 })
	n := len(*seen)
	p := other.doWith(put("a", "v"), router.Options{Operation: op})
	p.fails([]error{shard.ErrUndetermined})
	if _, ok := errors.AsType[*shard.OutcomeLostError](p.err); !ok || len(*seen) != n+1 || p.took > 10*w.net.Latency {
		t.Errorf("%v after %v and %d attempts", p.err, p.took, len(*seen)-n)
	}
	r.Close()
	w.env.Advance(time.Second)
}

// A session that knows no revision learns one before it sends its first attempt. With start
// revision 0 the attempt could not be repeated once there is a GC threshold.
func TestTheFirstWriteOfASessionCanBeRepeated(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	w.cluster.Change(func() { w.cluster.GCThreshold = 1 })
	lost := false
	seen := w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
		if !lost {
			lost, w.net.LosesAnswers[w.leaderOf("a")] = true, true
		}
		return shard.Response{}, false
	})
	p := w.do(put("a", "v"), 0)
	w.env.Run(time.Second, func() bool { return lost })
	clear(w.net.LosesAnswers)
	w.net.Break(w.leaderOf("a"))
	p.ok()
	if n := len(*seen); n != 2 || (*seen)[0].start == 0 || (*seen)[0].start != (*seen)[1].start || (*seen)[0].id != (*seen)[1].id || w.writesApplied() != 1 {
		t.Errorf("attempts %+v, %d effects", *seen, w.writesApplied())
	}
}

// All attempts of a delete-range have the same bounds. If the shard was split between them, no
// shard can execute it any more.
func TestADeleteRangeKeepsItsBounds(t *testing.T) {
	key := func(k string) []byte { return shard.UserKey([]byte(k)) }
	cmd := shard.Command{Kind: shard.KindDeleteRange, Start: key("a"), End: key("z"), Limit: 10}
	for _, c := range []struct {
		name string
		lost bool
	}{{"no attempt may have taken effect", false}, {"one may", true}} {
		t.Run(c.name, func(t *testing.T) {
			w := newWarmHarness(t, 1)
			for _, k := range []string{"b", "c", "p", "q"} {
				w.do(put(k, "v"), 0).ok()
			}
			first := true
			w.recordAttempts(func(shard.NodeID, *shard.Command) (shard.Response, bool) {
				err := error(shard.ErrBusy)
				if c.lost {
					err = shard.ErrUndetermined
				}
				was := first
				first = false
				return shard.Response{Err: err}, was
			})
			p := w.do(cmd, 0)
			w.env.Run(time.Second, func() bool { return !first })
			w.cluster.Split(key("m"))
			if c.lost {
				p.fails([]error{shard.ErrUndetermined})
				return
			}
			if res := p.ok(); res.Count != 2 || string(res.Resume) != "\x02m" {
				t.Errorf("%+v", res)
			}
		})
	}
}

// A batch goes to the shard of the first key that it writes, wherever the others lie. If an answer is lost
// before a split, it takes effect once.
func TestBatchesAndSplits(t *testing.T) {
	for _, applied := range []bool{false, true} {
		w := newWarmHarness(t, 1)
		batch := shard.Command{Kind: shard.KindBatch}
		for _, k := range []string{"a", "z"} {
			batch.Then = append(batch.Then, shard.BatchOp{Kind: shard.KindPut, Key: shard.UserKey([]byte(k))})
		}
		before, first := w.writesApplied(), true
		seen := w.recordAttempts(func(_ shard.NodeID, c *shard.Command) (shard.Response, bool) {
			was := first
			if first = false; was && applied {
				w.cluster.Apply(c)
			}
			return shard.Response{Err: shard.ErrUndetermined}, was
		})
		p := w.do(batch, 0)
		w.env.Run(time.Second, func() bool { return !first })
		w.cluster.Split(shard.UserKey([]byte("m")))
		p.ok()
		if n := w.writesApplied() - before; n != 1 {
			t.Errorf("first attempt applied: %v; the batch took effect %d times", applied, n)
		}
		n := len(*seen)
		w.do(batch, 0).ok()
		if len(*seen) != n+1 {
			t.Errorf("%d attempts of a batch over two shards", len(*seen)-n)
		}
	}
}

// A leader that does not know the outcome still leads.
func TestUndeterminedAnswerKeepsTheLeader(t *testing.T) {
	w := newWarmHarness(t, 1)
	leader := w.shardOf("a").Leader
	first := true
	seen := w.recordAttempts(func(_ shard.NodeID, c *shard.Command) (shard.Response, bool) {
		was := first && c.Kind == shard.KindPut
		first = first && !was
		return shard.Response{Err: shard.ErrUndetermined}, was
	})
	w.do(put("a", "v"), 0).ok()
	w.do(get("a"), 0).ok()
	if n := len(*seen); n < 2 || w.router.Stats().RetriesNotLeader != 0 {
		t.Fatalf("attempts %+v, %+v", *seen, w.router.Stats())
	}
	for _, a := range *seen {
		if m, _ := w.shardOf("a").Descriptor.Replica(leader); a.node != m.Node {
			t.Errorf("an attempt at node %d, and %d leads: %+v", a.node, m.Node, *seen)
		}
	}
}

// A process sends a swap and ends. A second process repeats the operation, and its condition does
// not hold. When the first attempt arrives the condition would hold, but the outcome is decided.
func TestDelayedSwapOfAnEndedProcess(t *testing.T) {
	w := newWarmHarness(t, 1)
	w.do(put("a", "zero"), 0).ok()
	start := w.do(shard.Command{Kind: shard.KindAllocate, Limit: 1}, 0).ok().Revision
	op := router.Operation{ID: shard.OpID{Session: 99, Sequence: 7}, StartRevision: start}
	key := shard.UserKey([]byte("a"))
	swap := shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareValue, Key: key, Value: []byte("one")}},
		Then: []shard.BatchOp{{Kind: shard.KindPut, Key: key, Value: []byte("swapped")}}, Else: []shard.BatchOp{{Kind: shard.KindGet, Key: key}}}
	w.net.Stall(w.leaderOf("a"))
	w.doWith(swap, router.Options{Operation: op, Timeout: 10 * time.Millisecond}).fails([]error{shard.ErrUndetermined})

	r := router.New(router.Config{Env: w.env, Dialer: w.net, Endpoints: []string{w.cluster.AddressOf(2)}, Logger: quiet()})
	second := &harness{t: t, env: w.env, net: w.net, cluster: w.cluster, router: r}
	if res := second.doWith(swap, router.Options{Operation: op}).ok(); res.Found || res.Revision != 0 || string(res.Results[0].Value) != "zero" {
		t.Errorf("%+v", res)
	}
	second.do(put("a", "one"), 0).ok()
	w.net.Release()
	w.env.Advance(time.Second)
	if got := second.do(get("a"), 0).ok(); string(got.Value) != "one" {
		t.Errorf("%q", got.Value)
	}
	if res := second.doWith(swap, router.Options{Operation: op}).ok(); res.Found || string(res.Results[0].Value) != "zero" {
		t.Errorf("once more: %+v", res)
	}
	r.Close()
	w.env.Advance(time.Second)
}

// Any replica may serve a read at a revision. If the replica lags the leader serves it.
func TestReadsAtARevisionGoToAnyReplica(t *testing.T) {
	w := newWarmHarness(t, 1)
	r := w.do(put("a", "v"), 0).ok().Revision
	w.do(put("a", "w"), 0).ok()
	served := map[shard.NodeID]int{}
	w.cluster.Change(func() {
		w.cluster.Answer = func(n shard.NodeID, _ *shard.Request, c *shard.Command) (shard.Response, bool) {
			served[n]++
			return shard.Response{}, false
		}
	})
	read := get("a")
	read.Revision, read.AnyReplica = r, true
	for range 30 {
		if res := w.do(read, 0).ok(); string(res.Value) != "v" || res.Revision != r {
			t.Fatalf("%+v", res)
		}
	}
	if len(served) != 3 || served[1] != 10 {
		t.Errorf("served by %v", served)
	}
	w.cluster.Change(func() { w.cluster.Lagging = map[shard.NodeID]bool{1: true, 2: true, 3: true} })
	before := w.router.Stats()
	for range 30 {
		if p := w.do(read, 0); string(p.ok().Value) != "v" || p.took > 5*w.net.Latency {
			t.Fatalf("%+v after %v", p.res, p.took)
		}
	}
	if n := w.router.Stats().Attempts - before.Attempts; n != 50 {
		t.Errorf("%d attempts for 30 reads, two thirds of which go to a lagging follower first", n)
	}
}
