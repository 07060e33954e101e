package router_test

import (
	"context"
	"encoding/binary"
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

func TestPutGetDeleteScan(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 8))
	var last shard.Revision
	for i := range 40 {
		key := string(binary.BigEndian.AppendUint16(nil, uint16(i*1600)))
		rev := w.do(put(key, fmt.Sprint("value ", i)), 0).ok().Revision
		if rev <= last {
			t.Fatalf("revision %d after %d", rev, last)
		}
		last = rev
		if res := w.do(get(key), 0).ok(); !res.Found || string(res.Value) != fmt.Sprint("value ", i) || res.Revision != rev {
			t.Fatalf("%q: %+v", key, res)
		}
	}
	w.do(shard.Command{Kind: shard.KindDelete, Key: shard.UserKey([]byte("\x00\x00"))}, 0).ok()
	if res := w.do(get("\x00\x00"), 0).ok(); res.Found {
		t.Fatal("found after delete")
	}
	for _, reverse := range []bool{false, true} {
		span := shard.UserSpan()
		var keys []string
		pages := 0
		for {
			res := w.do(shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Reverse: reverse, Limit: 3}, 0).ok()
			pages++
			for _, r := range res.Rows {
				keys = append(keys, string(r.Key))
			}
			if res.Resume == nil {
				break
			}
			if reverse {
				span.End = res.Resume
			} else {
				span.Start = res.Resume
			}
		}
		if len(keys) != 39 || pages < 14 {
			t.Fatalf("reverse %v: %d keys in %d pages", reverse, len(keys), pages)
		}
		for i := range keys[1:] {
			if (keys[i] < keys[i+1]) == reverse {
				t.Fatalf("keys %q and %q are out of order", keys[i], keys[i+1])
			}
		}
	}
}

func TestManyCallersAtStartNeedFewLookups(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 48))
	var all []*pending
	for i := range 256 {
		all = append(all, w.do(put(string([]byte{byte(i * 37), byte(i)}), "v"), time.Second))
	}
	for _, p := range all {
		p.ok()
	}
	s := w.router.Stats()
	if s.DirectoryLookups > 3*router.LookupsMax || s.DirectoryScans > 3*router.LookupsMax {
		t.Errorf("%d lookups and %d scans of the directory for 256 callers and 48 shards", s.DirectoryLookups, s.DirectoryScans)
	}
	if extra := s.Attempts - 256 - s.DirectoryLookups - s.DirectoryScans; extra > 2 {
		t.Errorf("%d attempts too many: %+v", extra, s)
	}
	if s.Frames > 40 {
		t.Errorf("%d frames", s.Frames)
	}
	if s.InfoRequests != 1 {
		t.Errorf("%d questions to endpoints", s.InfoRequests)
	}
}

func TestALeaderHintIsFollowedAtOnce(t *testing.T) {
	w := newWarmHarness(t, 2)
	before := w.router.Stats()
	w.cluster.Change(func() { w.shardOf("a").Lead(2) })
	p := w.do(put("a", "v"), 0)
	p.ok()
	if p.took > 5*w.net.Latency {
		t.Errorf("took %v, a hint costs one round trip of %v", p.took, 2*w.net.Latency)
	}
	if s := w.router.Stats(); s.RetriesNotLeader != before.RetriesNotLeader+1 || s.Attempts != before.Attempts+2 {
		t.Errorf("before %+v, after %+v", before, s)
	}
}

// The old leader answers too late for any request to learn of the new one.
func TestANodeTellsItsRouterOfANewLeader(t *testing.T) {
	w := newWarmHarness(t, 2)
	s := w.shardOf("a")
	w.net.Stall(w.leaderOf("a"))
	w.cluster.Change(func() { s.Lead(s.Leader%3 + 1) })
	leader, _ := s.Descriptor.Replica(s.Leader)
	w.router.LeaderChanged(s.Descriptor.ID, router.Leader{Replica: s.Leader, Node: leader.Node}, s.Term)
	w.env.Advance(time.Millisecond)
	p := w.do(put("a", "v"), 0)
	p.ok()
	if p.took > 3*w.net.Latency {
		t.Errorf("took %v, and a round trip takes %v", p.took, 2*w.net.Latency)
	}
}

func TestWithoutAHintTheNextReplicaIsTried(t *testing.T) {
	w := newWarmHarness(t, 2)
	w.cluster.Change(func() { w.cluster.NoHints = true; w.shardOf("a").Leader = 3 })
	p := w.do(get("a"), 0)
	p.ok()
	if p.took < time.Millisecond || p.took > 200*time.Millisecond {
		t.Errorf("took %v", p.took)
	}
	if s := w.router.Stats(); s.RetriesNotLeader < 1 || s.RetriesNotLeader > 4+4 { // the old leader is asked again
		t.Errorf("%d refusals", s.RetriesNotLeader)
	}
}

// During a transfer nobody knows a leader for a moment. The third replica is on a dead node, which the router has not noticed.
func TestATransferDoesNotWaitForADeadNode(t *testing.T) {
	for _, dead := range []int{0, 1} {
		w := newWarmHarness(t, 1)
		s := w.shardOf("a")
		others := slices.DeleteFunc(slices.Clone(s.Descriptor.Replicas), func(r shard.Replica) bool { return r.ID == s.Leader })
		w.net.Silent[fmt.Sprintf("node-%d", others[dead].Node)] = true
		w.cluster.Change(func() { s.Leader = 0 })
		p := w.do(put("a", "v"), 0)
		w.env.Advance(10 * time.Millisecond)
		w.cluster.Change(func() { s.Lead(others[1-dead].ID) })
		if p.ok(); p.took > 100*time.Millisecond {
			t.Errorf("took %v", p.took)
		}
	}
}

func TestAnElectionIsWaitedFor(t *testing.T) {
	w := newWarmHarness(t, 2)
	w.cluster.Change(func() { w.shardOf("a").Leader = 0 })
	p := w.do(put("a", "v"), 0)
	w.env.Advance(3 * time.Second)
	if p.done {
		t.Fatal("done without a leader")
	}
	if n := w.router.Stats().RetriesNotLeader; n > 25 {
		t.Errorf("%d attempts in three seconds", n)
	}
	w.cluster.Change(func() { w.shardOf("a").Lead(2) })
	p.ok()
}

func TestNewRouteEndsBackoff(t *testing.T) {
	w := newWarmHarness(t, 2)
	w.cluster.Change(func() { w.shardOf("a").Leader = 0 })
	p := w.do(put("a", "v"), 0)
	w.env.Advance(3 * time.Second) // by now it backs off for half a second each time
	w.cluster.Change(func() { w.shardOf("a").Lead(2) })
	now := w.env.Now()
	w.do(put("aa", "v"), 0).ok()
	p.ok()
	if d := w.env.Now() - now; d > 20*time.Millisecond {
		t.Errorf("it was sent %v after another request had found the leader", d)
	}
}

func TestASplitIsLearntFromTheAnswer(t *testing.T) {
	w := newWarmHarness(t, 1)
	before := w.router.Stats()
	w.cluster.Split(shard.UserKey([]byte("m")))
	for _, key := range []string{"z", "a", "m", "l"} {
		w.do(put(key, "v"), 0).ok()
	}
	s := w.router.Stats()
	if s.DirectoryLookups != before.DirectoryLookups || s.RetriesWrongShard != before.RetriesWrongShard+1 {
		t.Errorf("before %+v, after %+v", before, s)
	}
	span := shard.UserSpan()
	if res := w.do(shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End}, 0).ok(); string(res.Resume) != "\x02m" {
		t.Errorf("a scan of the parent resumes at %q", res.Resume)
	}
}

// After a split a write costs one more round trip: the answer contains the leader of the child,
// and its term.
func TestARoutingMissCostsOneRoundTrip(t *testing.T) {
	for leader := range shard.ReplicaID(3) {
		w := newWarmHarness(t, 1)
		w.do(put("z", "v"), 0).ok()
		w.cluster.Split(shard.UserKey([]byte("m")))
		w.cluster.Change(func() {
			right := w.cluster.ShardOf(shard.UserKey([]byte("z")))
			right.Leader, right.Term = leader+1, 17
		})
		before, attempts := w.router.Stats(), 0
		w.cluster.Change(func() {
			w.cluster.Answer = func(shard.NodeID, *shard.Request, *shard.Command) (shard.Response, bool) {
				attempts++
				return shard.Response{}, false
			}
		})
		w.do(put("z", "w"), 0).ok()
		if s := w.router.Stats(); attempts != 2 || s.DirectoryLookups != before.DirectoryLookups || s.RetriesNotLeader != before.RetriesNotLeader {
			t.Errorf("leader %d: %d attempts, before %+v, after %+v", leader+1, attempts, before, s)
		}
	}
}

func TestWithoutDescriptorsTheDirectoryIsAsked(t *testing.T) {
	w := newWarmHarness(t, 1)
	w.cluster.Change(func() { w.cluster.NoHints = true })
	w.cluster.Split(shard.UserKey([]byte("m")))
	p := w.do(put("z", "v"), 0)
	w.env.Advance(time.Second) // the directory lags
	if p.done {
		t.Fatal("done, although the directory does not know the split")
	}
	if n := w.router.Stats().DirectoryLookups; n > 40 {
		t.Errorf("%d lookups in a second", n)
	}
	w.cluster.Publish()
	p.ok()
}

func TestAnUncoveredKeyIsWaitedFor(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	w.cluster.Split(shard.UserKey([]byte("m")))
	// The directory has the parent's new descriptor, and not yet the child's.
	right := w.cluster.Shards()[2]
	w.cluster.Change(func() { right.Descriptor.Span.Start = shard.UserKey([]byte("n")) })
	w.cluster.Publish()
	var all []*pending
	for i := range 50 {
		all = append(all, w.do(put(fmt.Sprint("m", i), "v"), 0))
	}
	w.env.Advance(2 * time.Second)
	if n := w.router.Stats().DirectoryLookups; n > 60 {
		t.Errorf("%d lookups by 50 operations in two seconds", n)
	}
	w.cluster.Change(func() {
		right.Descriptor.Span.Start = shard.UserKey([]byte("m"))
		right.Descriptor.Epoch.Version++
	})
	w.cluster.Publish()
	for _, p := range all {
		p.ok()
	}
}

// answerWith makes all nodes together answer the next count user commands with err; -1: all.
func (w *harness) answerWith(count int, err error) {
	w.cluster.Change(func() {
		w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
			if c.Kind == shard.KindScan || count == 0 {
				return shard.Response{}, false
			}
			count--
			return shard.Response{Err: err}, true
		}
	})
}

func TestAttemptsWithoutEffectAreRepeated(t *testing.T) {
	for _, c := range []struct {
		err        error
		count      int
		from, upTo time.Duration
	}{
		{shard.ErrBusy, 1, 5 * time.Millisecond, 20 * time.Millisecond},
		{shard.ErrBusy, 10, 1500 * time.Millisecond, 6 * time.Second},
		{shard.ErrDropped, 1, 0, 2 * time.Millisecond},
		{shard.ErrNoRevision, 1, time.Millisecond, 20 * time.Millisecond},
		{shard.ErrNoRevision, 12, 1500 * time.Millisecond, 6 * time.Second},
		{shard.ErrUnavailable, 1, time.Millisecond, 50 * time.Millisecond},
		{&shard.NotLeaderError{Shard: 2}, 3, 3 * time.Millisecond, 100 * time.Millisecond},
		{&shard.WrongShardError{Shard: 2}, 1, 0, 5 * time.Millisecond},
	} {
		t.Run(fmt.Sprint(c.err, " ", c.count), func(t *testing.T) {
			w := newWarmHarness(t, 1)
			w.answerWith(c.count, c.err)
			p := w.do(put("a", "v"), 0)
			p.ok()
			if s := w.router.Stats(); s.RetriesUnanswered != 0 {
				t.Errorf("%d attempts were marked", s.RetriesUnanswered)
			} else if c.err == shard.ErrNoRevision && s.RetriesNotLeader > 0 {
				t.Error("another replica was asked, although nothing is wrong with the leader")
			}
			if p.took < c.from || p.took > c.upTo {
				t.Errorf("took %v, want %v to %v", p.took, c.from, c.upTo)
			}
		})
	}
}

// A batch of gets goes through the log, and has no effect. However often its answer is lost, it is
// sent again, and no error speaks of a write.
func TestBatchOfGetsIsNeverUndetermined(t *testing.T) {
	gets := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: shard.UserKey([]byte("a"))}}}
	w := newWarmHarness(t, 1, noRetries)
	w.answerWith(20, shard.ErrUndetermined)
	if res := w.do(gets, 0).ok(); res.Revision == 0 {
		t.Error("it has no revision at which it can be repeated")
	}
	w.answerWith(-1, shard.ErrUndetermined)
	p := w.do(gets, 5*time.Second).wait()
	if !errors.Is(p.err, context.DeadlineExceeded) || errors.Is(p.err, shard.ErrUndetermined) || strings.Contains(p.err.Error(), "write") {
		t.Errorf("it ends with %v", p.err)
	}
	if s := w.router.Stats(); s.Undetermined != 0 || s.RetriesUnanswered != 0 {
		t.Errorf("%+v", s)
	}
}

func TestErrorsThatLeaveTheOutcomeOpen(t *testing.T) {
	for _, err := range []error{shard.ErrUndetermined, shard.ErrStopped, &shard.InternalError{Reason: "test"}} {
		t.Run(err.Error(), func(t *testing.T) {
			w := newWarmHarness(t, 1, noRetries)
			w.answerWith(1, err)
			p := w.do(put("a", "v"), 0).wait()
			if p.err == nil || !strings.HasPrefix(p.err.Error(), err.Error()) {
				t.Errorf("a write ends with %v", p.err)
			}
			if undetermined := err != shard.ErrStopped; errors.Is(p.err, shard.ErrUndetermined) != undetermined {
				t.Errorf("a write ends with %v, undetermined should be %v", p.err, undetermined)
			}
			w.answerWith(1, err)
			w.do(get("a"), 0).ok()
			if err == shard.ErrUndetermined {
				return // says nothing of a read, which is sent again until its deadline
			}
			w.answerWith(-1, err)
			if p := w.do(get("a"), 0).wait(); p.err == nil || p.err.Error() != err.Error() {
				t.Errorf("a read that no replica can serve ends with %v", p.err)
			}
		})
	}
	for _, err := range []error{shard.ErrCompacted, shard.ErrFutureRevision, &shard.InvalidError{Field: "key", Reason: "test"}, &shard.DiskFullError{Node: 3}} {
		w := newHarness(t, routertest.NewCluster(1, 3, 1))
		w.answerWith(1, err)
		if p := w.do(get("a"), 0).wait(); p.err == nil || p.err.Error() != err.Error() {
			t.Errorf("a read ends with %v, want %v", p.err, err)
		}
	}
}

func TestLostAnswerWithoutRetries(t *testing.T) {
	w := newWarmHarness(t, 1, noRetries)
	address := w.leaderOf("a")
	w.net.LosesAnswers[address] = true
	write, read := w.do(put("a", "lost"), 0), w.do(get("a"), 0)
	w.env.Advance(10 * time.Millisecond)
	if write.done || read.done {
		t.Fatal("done without an answer")
	}
	delete(w.net.LosesAnswers, address)
	w.net.Break(address)
	write.fails([]error{shard.ErrUndetermined})
	if res := read.ok(); string(res.Value) != "lost" {
		t.Errorf("the read says %q", res.Value)
	}
	if s := w.router.Stats(); s.Undetermined != 1 || s.RetriesLost != 1 {
		t.Errorf("%+v", s)
	}
}

func TestQueuedRequestsSurviveABrokenStream(t *testing.T) {
	w := newWarmHarness(t, 1, noRetries)
	address := w.leaderOf("a")
	// The first frame is on its way, so the second write waits for the next.
	sent := w.do(put("a", "1"), 0)
	w.env.Advance(time.Microsecond)
	queued := w.do(put("b", "2"), 0)
	w.env.Advance(time.Microsecond)
	w.net.Break(address)
	sent.fails([]error{shard.ErrUndetermined})
	queued.ok()
	if res := w.do(get("a"), 0).ok(); res.Found {
		t.Error("the frame was lost, and its write took effect")
	}
}

func TestADeadLeaderIsSkipped(t *testing.T) {
	w := newWarmHarness(t, 1)
	address := w.leaderOf("a")
	w.net.Down[address] = true
	w.net.Break(address)
	p := w.do(put("a", "v"), 0)
	w.env.Advance(500 * time.Millisecond)
	w.cluster.Change(func() { w.shardOf("a").Lead(w.shardOf("a").Leader%3 + 1) })
	p.ok()
	opened := w.net.StreamsOpened
	w.env.Advance(time.Millisecond)
	for range 100 {
		p := w.do(put("a", "v"), 0)
		p.ok()
		if p.took > time.Millisecond {
			t.Fatalf("a put took %v while another node is dead", p.took)
		}
	}
	if n := w.net.StreamsOpened - opened; n > 3 {
		t.Errorf("%d connections were tried", n)
	}
}

func TestDeadlines(t *testing.T) {
	w := newWarmHarness(t, 1)
	undetermined, late := []error{shard.ErrUndetermined, context.DeadlineExceeded}, []error{context.DeadlineExceeded}
	const timeout = 100 * time.Millisecond

	// Each attempt is refused, and provably had no effect.
	w.answerWith(-1, shard.ErrBusy)
	p := w.do(put("a", "v"), timeout)
	p.fails(late, shard.ErrUndetermined, shard.ErrBusy)
	if p.took < timeout || p.took > timeout+2*router.Tick {
		t.Errorf("the deadline of %v ended the operation after %v", timeout, p.took)
	}
	w.answerWith(0, nil)

	// The answer is lost.
	w.net.LosesAnswers[w.leaderOf("a")] = true
	write, read := w.do(put("a", "v"), timeout), w.do(get("a"), timeout)
	write.fails(undetermined)
	read.fails(late, shard.ErrUndetermined)
	delete(w.net.LosesAnswers, w.leaderOf("a"))

	// The answer arrives after the deadline: done is not called again.
	w.net.Latency = 300 * time.Millisecond
	w.do(put("a", "v"), timeout).fails(undetermined)
	w.env.Advance(2 * time.Second)
	w.net.Latency = 200 * time.Microsecond

	// No node can be reached.
	for i := range 3 {
		w.net.Down[w.cluster.AddressOf(shard.NodeID(i+1))] = true
		w.net.Break(w.cluster.AddressOf(shard.NodeID(i + 1)))
	}
	w.do(put("a", "v"), timeout).fails(late, shard.ErrUndetermined)
	clear(w.net.Down)
	w.do(put("a", "v"), time.Minute).ok()
}

func TestDeadlineBeforeFirstContact(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1), func(c *router.Config) { c.Endpoints = []string{"nowhere"} })
	w.do(put("a", "v"), 50*time.Millisecond).fails([]error{context.DeadlineExceeded}, shard.ErrUndetermined)
	p := w.do(put("a", "v"), 0)
	w.env.Advance(10 * time.Second)
	if n := w.net.InfoRequests; n < 5 || n > 20 {
		t.Errorf("%d questions in ten seconds", n)
	}
	w.router.AddNodeAddresses(map[shard.NodeID]string{2: "node-2"})
	p.ok()
	if got := w.router.NodeAddresses(); len(got) != 3 || got[3] != "node-3" {
		t.Errorf("nodes %v", got)
	}
	if w.router.Cluster() != w.cluster.ID {
		t.Error("the cluster is not known")
	}
}

func TestCancel(t *testing.T) {
	w := newWarmHarness(t, 1)
	// Before anything was sent.
	p := w.do(put("a", "v"), 0)
	p.cancel()
	p.cancel()
	p.fails([]error{context.Canceled}, shard.ErrUndetermined)
	// After it was sent.
	w.net.LosesAnswers[w.leaderOf("a")] = true
	write, read := w.do(put("a", "v"), 0), w.do(get("a"), 0)
	w.env.Advance(10 * time.Millisecond)
	write.cancel()
	read.cancel()
	write.fails([]error{context.Canceled, shard.ErrUndetermined})
	read.fails([]error{context.Canceled}, shard.ErrUndetermined)
	delete(w.net.LosesAnswers, w.leaderOf("a"))
	// After the answer cancel does nothing.
	p = w.do(put("a", "v"), 0)
	p.ok()
	p.cancel()
	w.env.Advance(time.Second)
}

func TestASlowOperationHoldsUpNoOther(t *testing.T) {
	w := newWarmHarness(t, 1)
	w.cluster.Change(func() {
		w.cluster.Answer = func(_ shard.NodeID, q *shard.Request, c *shard.Command) (shard.Response, bool) {
			if string(c.Key) == "\x02slow" {
				return shard.Response{Err: shard.ErrBusy}, true
			}
			return shard.Response{}, false
		}
	})
	slow := w.do(put("slow", "v"), 0)
	for range 200 {
		p := w.do(put("fast", "v"), 0)
		p.ok()
		if p.took > time.Millisecond {
			t.Fatalf("a write took %v while another one waited", p.took)
		}
	}
	slow.cancel()
	for range 10 {
		if p := w.do(put("fast", "v"), 0); p.ok().Revision == 0 || p.took > time.Millisecond {
			t.Fatalf("took %v after another was cancelled", p.took)
		}
	}
	slow.fails([]error{context.Canceled}, shard.ErrUndetermined)
}

func TestOutstandingRequestsAreBounded(t *testing.T) {
	w := newWarmHarness(t, 1, func(c *router.Config) { c.QueueOpsMax, c.QueueBytesMax = 10, 8<<10 })
	w.cluster.Change(func() { w.shardOf("a").Leader = 0 })
	var ps []*pending
	for range 10 {
		ps = append(ps, w.do(put("a", "v"), time.Second))
	}
	w.do(put("a", "v"), time.Second).fails([]error{shard.ErrBusy})
	for _, p := range ps {
		p.fails([]error{context.DeadlineExceeded})
	}
	large := w.do(put("a", string(make([]byte, 7<<10))), time.Second)
	w.do(put("a", string(make([]byte, 2<<10))), time.Second).fails([]error{shard.ErrBusy})
	large.fails([]error{context.DeadlineExceeded})
}

func TestFramesAreBounded(t *testing.T) {
	w := newWarmHarness(t, 1)
	var most, count, requests int
	w.net.OnFrame = func(_ string, frame []byte) {
		n := 0
		if err := shard.DecodeRequests(frame, func(shard.Request) { n++ }); err != nil {
			t.Error(err)
		}
		if len(frame) > router.FrameBytes && n > 1 {
			t.Errorf("a frame of %d bytes holds %d requests", len(frame), n)
		}
		if len(frame) > shard.FrameBytesMax {
			t.Errorf("a frame of %d bytes", len(frame))
		}
		most, count, requests = max(most, n), count+1, requests+n
	}
	var ps []*pending
	for i := range 100 {
		size := 64 << 10
		if i == 50 {
			size = shard.ValueBytesMax
		}
		ps = append(ps, w.do(put(fmt.Sprint(i), string(make([]byte, size))), 0))
	}
	for _, p := range ps {
		p.ok()
	}
	if requests != 100 || count > 12 || most < 14 {
		t.Errorf("%d requests in %d frames, %d in the fullest", requests, count, most)
	}
}

func TestCommandsAreChecked(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	for _, c := range []shard.Command{
		put("", "v"), put("a", string(make([]byte, shard.ValueBytesMax+1))), get(string(make([]byte, shard.KeyBytesMax+1))),
		{Kind: shard.KindScan}, {Kind: 99, Key: []byte("\x02a")},
	} {
		var invalid *shard.InvalidError
		if p := w.do(c, 0).wait(); !errors.As(p.err, &invalid) {
			t.Errorf("kind %d: %v", c.Kind, p.err)
		}
	}
}

func TestCloseEndsAllRequests(t *testing.T) {
	w := newWarmHarness(t, 1)
	w.net.LosesAnswers[w.leaderOf("a")] = true
	sent, read := w.do(put("a", "v"), 0), w.do(get("a"), 0)
	w.env.Advance(time.Millisecond)
	queued := w.do(put("a", "v"), 0)
	w.router.Close()
	w.router.Close()
	sent.fails([]error{router.ErrClosed, shard.ErrUndetermined})
	read.fails([]error{router.ErrClosed}, shard.ErrUndetermined)
	queued.fails([]error{router.ErrClosed}, shard.ErrUndetermined)
	w.do(put("a", "v"), 0).fails([]error{router.ErrClosed}, shard.ErrUndetermined)
	queued.cancel()
}

// A node without a replica of the meta shard learns from its own router where that is.
func TestMeta(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 3, 1))
	if _, _, ok := w.router.Meta(); ok {
		t.Error("the meta shard is known before the first contact")
	}
	w.warm()
	want := w.cluster.Info(1)
	if d, leader, ok := w.router.Meta(); !ok || d.ID != shard.MetaID || d.Epoch != want.Meta.Epoch || leader != want.MetaLeader {
		t.Errorf("the router knows %v, led by node %d, %v", d, leader, ok)
	}
}

// While thousands of requests back off, a new route looks at none of them. Their timers send them.
func TestManyRequestsAreLeftToTheirTimers(t *testing.T) {
	w := newWarmHarness(t, 2)
	w.cluster.Change(func() { w.shardOf("a").Leader = 0 })
	requests := []*pending{w.do(put("a", "v"), 0)}
	for i := range 1500 {
		requests = append(requests, w.do(put(fmt.Sprint("a", i), "v"), 0))
	}
	w.env.Advance(2 * time.Second)
	w.cluster.Change(func() { w.shardOf("a").Lead(2) })
	w.do(put("aa", "v"), 0).ok()
	waits := func(p *pending) bool { return !p.done }
	w.env.Advance(20 * time.Millisecond)
	if !slices.ContainsFunc(requests, waits) {
		t.Error("all were sent at once")
	}
	w.env.Advance(time.Second)
	if slices.ContainsFunc(requests, waits) {
		t.Error("one still waits")
	}
}
