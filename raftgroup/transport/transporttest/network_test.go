package transporttest

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// runAll runs steps and timers until none is left.
func runAll(e *envtest.Env) {
	for e.Step() {
	}
}

// memoryNodes adds nodes 1 to n with incarnation 1.
func memoryNodes(t *testing.T, network *Network, n int) ([]*Memory, []*hosttest.Recorder) {
	nodes, recorders := make([]*Memory, n+1), make([]*hosttest.Recorder, n+1)
	for i := 1; i <= n; i++ {
		nodes[i], recorders[i] = joinMemory(t, network, shard.NodeID(i), 1)
	}
	return nodes, recorders
}

func joinMemory(t *testing.T, network *Network, node shard.NodeID, incarnation uint64) (*Memory, *hosttest.Recorder) {
	m, err := network.Join(node, incarnation)
	if err != nil {
		t.Fatal(err)
	}
	r := hosttest.NewRecorder()
	m.Start(r)
	return m, r
}

// The hook drops, delays and duplicates messages. Nothing arrives within the step that
// sends.
func TestMemoryOutcomes(t *testing.T) {
	l := envtest.New(1)
	var asked []Delivery
	outcomes := map[int]Outcome{
		1: {Drop: true}, 2: {Delay: 30 * time.Millisecond}, 3: {Delay: 10 * time.Millisecond},
		4: {Duplicate: true, DuplicateDelay: 20 * time.Millisecond}, 5: {Drop: true, Duplicate: true},
	}
	network := NewNetwork(l, NetworkConfig{Hook: func(d Delivery) Outcome {
		asked = append(asked, d)
		return outcomes[len(asked)-1]
	}})
	nodes, recorders := memoryNodes(t, network, 2)
	for i := range 6 {
		if !hosttest.Send(nodes[1], 2, fmt.Sprint(i)) {
			t.Fatal("dropped")
		}
	}
	if len(recorders[2].Received) > 0 {
		t.Error("a message arrived before any step ran")
	}
	runAll(l)
	if got := fmt.Sprint(recorders[2].Received[1]); got != "[0 4 3 4 2]" {
		t.Errorf("received %s", got)
	}
	if want := (Delivery{From: 1, To: 2, Bytes: 5}); len(asked) != 6 || asked[0] != want {
		t.Errorf("the hook was asked %+v", asked)
	}
	if s := nodes[1].Stats(); s.QueuedBytes != 0 {
		t.Errorf("%d bytes are still on their way", s.QueuedBytes)
	}
}

// A partition loses messages silently, in one direction.
func TestMemoryPartition(t *testing.T) {
	l := envtest.New(1)
	network := NewNetwork(l, NetworkConfig{})
	nodes, recorders := memoryNodes(t, network, 2)
	network.Partition(1, 2, true)
	if !hosttest.Send(nodes[1], 2, "lost") || !hosttest.Send(nodes[2], 1, "found") {
		t.Error("the sender noticed the partition")
	}
	o := hosttest.NewOutcome()
	hosttest.SendSource(nodes[1], 2, nil, &hosttest.Source{}, o.Done)
	runAll(l)
	if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("a snapshot into the partition: %v", err)
	}
	network.Partition(1, 2, false)
	hosttest.Send(nodes[1], 2, "healed")
	runAll(l)
	if got := fmt.Sprint(recorders[2].Received[1], recorders[1].Received[2]); got != "[healed] [found]" {
		t.Errorf("received %s", got)
	}
}

// An isolated node is reported like one that has ended, and loses the messages that were on
// their way.
func TestMemoryIsolate(t *testing.T) {
	l := envtest.New(1)
	network := NewNetwork(l, NetworkConfig{})
	nodes, recorders := memoryNodes(t, network, 3)
	hosttest.Send(nodes[1], 2, "on its way")
	network.Isolate(2, true)
	for range 10 {
		if hosttest.Send(nodes[1], 2, "x") || hosttest.Send(nodes[2], 3, "x") {
			t.Error("accepted")
		}
	}
	runAll(l)
	if recorders[1].Unreachable[2] != 1 || recorders[2].Unreachable[3] != 1 || recorders[3].Unreachable[2] != 0 {
		t.Errorf("reports %v %v %v", recorders[1].Unreachable, recorders[2].Unreachable, recorders[3].Unreachable)
	}
	if len(recorders[2].Received) > 0 {
		t.Errorf("received %v", recorders[2].Received)
	}
	// Again after the interval.
	l.AfterFunc(6*time.Second, l.NewQueue("test"), func() { hosttest.Send(nodes[1], 2, "x"); hosttest.Send(nodes[1], 2, "x") })
	runAll(l)
	if recorders[1].Unreachable[2] != 2 {
		t.Errorf("%d reports", recorders[1].Unreachable[2])
	}
	network.Isolate(2, false)
	if !hosttest.Send(nodes[1], 2, "back") {
		t.Error("refused after it is back")
	}
	runAll(l)
	if fmt.Sprint(recorders[2].Received[1]) != "[back]" {
		t.Errorf("received %v", recorders[2].Received)
	}
}

// None of a crashed process's callbacks is called. Others find it unreachable. What it had
// sent arrives until its node starts again.
func TestMemoryCrash(t *testing.T) {
	l := envtest.New(1)
	delay := time.Duration(0)
	network := NewNetwork(l, NetworkConfig{Hook: func(Delivery) Outcome { return Outcome{Delay: delay} }})
	nodes, recorders := memoryNodes(t, network, 3)
	hosttest.Send(nodes[3], 1, "so that 3 is connected")
	runAll(l)

	delay = time.Millisecond
	hosttest.Send(nodes[1], 2, "arrives")
	hosttest.Send(nodes[2], 1, "too late")
	own, others := hosttest.NewOutcome(), hosttest.NewOutcome()
	hosttest.SendSource(nodes[1], 2, nil, &hosttest.Source{Chunks: [][]byte{{1}, {2}}}, own.Done)
	hosttest.SendSource(nodes[2], 1, nil, &hosttest.Source{Chunks: [][]byte{{1}, {2}}}, others.Done)
	for recorders[1].Open+recorders[2].Open < 2 {
		l.Step()
	}
	nodes[1].Crash()
	runAll(l)
	if err := others.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("a snapshot to the crashed node: %v", err)
	}
	if own.N != 0 || len(recorders[1].Sinks[0].Aborted) != 0 || len(recorders[1].Unreachable) != 0 {
		t.Error("a crashed node was called")
	}
	if len(recorders[2].Sinks[0].Aborted) != 1 {
		t.Error("a snapshot from the crashed node was not aborted")
	}
	if recorders[3].Unreachable[1] != 1 || recorders[2].Unreachable[1] != 1 {
		t.Errorf("reports %v %v", recorders[3].Unreachable, recorders[2].Unreachable)
	}
	if hosttest.Send(nodes[1], 2, "x") {
		t.Error("a crashed node sends")
	}
	if fmt.Sprint(recorders[2].Received[1]) != "[arrives]" {
		t.Errorf("received %v", recorders[2].Received)
	}
}

// A newer incarnation cuts the older one off, together with what that had sent. An
// incarnation cannot join twice, nor after a newer one.
func TestMemoryIncarnations(t *testing.T) {
	l := envtest.New(1)
	network := NewNetwork(l, NetworkConfig{})
	nodes, recorders := memoryNodes(t, network, 2)
	hosttest.Send(nodes[1], 2, "from the past")
	hosttest.Send(nodes[2], 1, "to the past")
	later, r := joinMemory(t, network, 1, 2)
	if hosttest.Send(nodes[1], 2, "x") {
		t.Error("a process that was replaced sends")
	}
	hosttest.Send(later, 2, "now")
	hosttest.Send(nodes[2], 1, "to the later one")
	runAll(l)
	if got := fmt.Sprint(recorders[2].Received[1], recorders[1].Received[2], r.Received[2]); got != "[now] [] [to the later one]" {
		t.Errorf("received %s", got)
	}
	if recorders[2].Unreachable[1] != 1 {
		t.Errorf("the break was reported %d times", recorders[2].Unreachable[1])
	}
	for incarnation, want := range map[uint64]transport.Reason{1: transport.StaleIncarnation, 2: transport.CopiedStore} {
		_, err := network.Join(1, incarnation)
		if refused, ok := errors.AsType[*transport.RefusedError](err); !ok || refused.Reason != want {
			t.Errorf("incarnation %d: %v", incarnation, err)
		}
	}
	later.Crash()
	if _, err := network.Join(1, 2); err == nil {
		t.Error("an incarnation came twice")
	}
}

// The queues of messages and snapshots are bounded as over TCP.
func TestMemoryBounds(t *testing.T) {
	l := envtest.New(1)
	network := NewNetwork(l, NetworkConfig{QueueBytesMax: 100, SmallSnapshotsMax: 2, SnapshotQueueMax: 3})
	nodes, recorders := memoryNodes(t, network, 2)
	accepted := 0
	for hosttest.Send(nodes[1], 2, "123456") {
		accepted++
	}
	if accepted != 10 {
		t.Errorf("%d messages of 10 bytes fitted into 100", accepted)
	}
	results := []error{}
	for range 6 {
		hosttest.SendSource(nodes[1], 2, nil, &hosttest.Source{Chunks: [][]byte{{1}}}, func(err error) { results = append(results, err) })
	}
	runAll(l)
	if len(results) != 6 || !errors.Is(results[0], shard.ErrBusy) {
		t.Errorf("results %v", results)
	}
	for _, err := range results[1:] {
		if err != nil {
			t.Error(err)
		}
	}
	if recorders[2].OpenMax != 2 || len(recorders[2].Received[1]) != 10 {
		t.Errorf("%d snapshots at once, %d messages", recorders[2].OpenMax, len(recorders[2].Received[1]))
	}
	if !hosttest.Send(nodes[1], 2, "123456") {
		t.Error("the space was not freed")
	}
	func() {
		defer func() {
			if recover() == nil {
				t.Error("an encoder that exceeds its size was accepted")
			}
		}()
		nodes[1].Send(2, 1, func(b []byte) []byte { return append(b, 1, 2) })
	}()
}

// Whichever frame is lost, both sides end once and agree that the snapshot failed, unless
// only the last answer was lost.
func TestMemorySnapshotDrops(t *testing.T) {
	const parts = 2 * 4 // header, two chunks, end; each with an answer
	for drop := range parts + 1 {
		l := envtest.New(1)
		asked := 0
		network := NewNetwork(l, NetworkConfig{Hook: func(d Delivery) Outcome {
			if !d.Snapshot {
				t.Error("not a part of a snapshot")
			}
			asked++
			return Outcome{Drop: asked == drop+1, Delay: time.Millisecond}
		}})
		nodes, recorders := memoryNodes(t, network, 2)
		o, src := hosttest.NewOutcome(), &hosttest.Source{Chunks: [][]byte{{1}, {2}}}
		hosttest.SendSource(nodes[1], 2, []byte("h"), src, o.Done)
		runAll(l)
		err := o.Wait(t)
		o.Once(t)
		if (err == nil) != (drop == parts) || !src.ClosedAsOftenAsOpened() || src.Opened != 1 {
			t.Errorf("part %d lost: %v, closed %d", drop, err, src.Closed)
		}
		for _, s := range recorders[2].Sinks {
			if took := drop >= parts-1; (s.Finished == 1) != took || (len(s.Aborted) == 1) == took {
				t.Errorf("part %d lost: finished %d, aborted %v", drop, s.Finished, s.Aborted)
			}
		}
		if s := nodes[1].Stats(); s.QueuedSnapshots+s.SendingSnapshots != 0 {
			t.Errorf("part %d lost: %d snapshots are still queued, %d sent", drop, s.QueuedSnapshots, s.SendingSnapshots)
		}
	}
}

// Two nodes send to a third one together no faster than its rate.
func TestMemoryReceiveRateOfLargeSnapshots(t *testing.T) {
	l := envtest.New(1)
	network := NewNetwork(l, NetworkConfig{SnapshotRate: 1000})
	nodes, _ := memoryNodes(t, network, 3)
	for from := shard.NodeID(1); from <= 2; from++ {
		chunks, _ := hosttest.ChunksOf(10, 1000)
		o := hosttest.NewOutcome()
		hosttest.SendSource(nodes[from], 3, nil, &hosttest.Source{Chunks: chunks, Large: true}, o.Done)
		defer func() {
			if err := o.Wait(t); err != nil {
				t.Error(err)
			}
		}()
	}
	runAll(l)
	if now := l.Now(); now < 19*time.Second || now > 22*time.Second {
		t.Errorf("20,000 bytes at 1,000 a second took %v", now)
	}
}

// The same seed gives the same sequence of steps and deliveries, with crashes and losses.
func TestMemoryDeterministic(t *testing.T) {
	cputest.Long(t)
	run := func(seed uint64) (trace string) {
		l := envtest.New(seed)
		l.Trace = func(queue string) { trace += fmt.Sprintln(queue, l.Now()) }
		network := NewNetwork(l, NetworkConfig{Hook: func(d Delivery) Outcome {
			x := l.Uint64()
			return Outcome{Drop: x%17 == 0, Duplicate: x%13 == 0, Delay: time.Duration(x % 1000), DuplicateDelay: time.Duration(x % 777)}
		}})
		nodes, recorders := memoryNodes(t, network, 4)
		for round := range 300 {
			for i := 1; i <= 4; i++ {
				to := shard.NodeID(l.Uint64()%4 + 1)
				if to == shard.NodeID(i) {
					continue
				}
				sent := hosttest.Send(nodes[i], to, fmt.Sprint(round))
				trace += fmt.Sprintln("send", i, to, sent)
				if l.Uint64()%10 == 0 {
					large := l.Uint64()%2 == 0
					open := func() (raftgroup.OutgoingSnapshot, error) {
						return raftgroup.OutgoingSnapshot{Large: large, Chunks: &fixedSource{n: 3}}, nil
					}
					nodes[i].SendSnapshot(to, open, func(err error) { trace += fmt.Sprintln("snapshot", i, err) })
				}
			}
			for range l.Uint64() % 20 {
				l.Step()
			}
			if l.Uint64()%20 == 0 {
				victim := int(l.Uint64()%4 + 1)
				nodes[victim].Crash()
				nodes[victim], recorders[victim] = joinMemory(t, network, shard.NodeID(victim), uint64(round+2))
			}
		}
		runAll(l)
		for i := 1; i <= 4; i++ {
			trace += fmt.Sprintln(recorders[i].Received, recorders[i].Unreachable, len(recorders[i].Sinks), nodes[i].Stats())
		}
		return trace
	}
	first := run(42)
	for range 3 {
		if run(42) != first {
			t.Fatal("the same seed gave another trace")
		}
	}
	if run(43) == first {
		t.Error("another seed gave the same trace")
	}
}

// fixedSource yields n small chunks.
type fixedSource struct{ n int }

func (s *fixedSource) Next() ([]byte, error) {
	if s.n == 0 {
		return nil, io.EOF
	}
	s.n--
	return []byte{byte(s.n)}, nil
}
func (s *fixedSource) Close() error { return nil }
