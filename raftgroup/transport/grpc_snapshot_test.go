package transport

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
)

// A few snapshots are sent at a time, a bounded number waits, and the next one is refused
// at once.
func TestSnapshotLimits(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) { c.SmallSnapshotsMax, c.SnapshotQueueMax = 3, 10 }
	r := hosttest.NewRecorder()
	r.Hold = make(chan struct{})
	f.startTCP(2, 1, r)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	results := make(chan error, 100)
	start := func() {
		hosttest.SendSource(n, 2, nil, &hosttest.Source{Chunks: [][]byte{{1}}}, func(err error) { results <- err })
	}
	for range 3 {
		start()
	}
	r.Await(t, "three at once", func() bool { return r.Open == 3 })
	for range 10 {
		start()
	}
	if s := n.Stats(); s.QueuedSnapshots != 10 || s.SendingSnapshots != 3 {
		t.Errorf("%d snapshots are queued, %d are sent", s.QueuedSnapshots, s.SendingSnapshots)
	}
	start()
	select {
	case err := <-results:
		if !errors.Is(err, shard.ErrBusy) {
			t.Errorf("one too many: %v", err)
		}
	case <-time.After(hosttest.Timeout):
		t.Fatal("the snapshot too many was not refused")
	}
	close(r.Hold)
	for range 13 {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if r.OpenMax != 3 || len(r.Sinks) != 13 {
		t.Errorf("%d snapshots, %d at once", len(r.Sinks), r.OpenMax)
	}
}

// A slow receiver of a snapshot still gets messages.
func TestSnapshotDoesNotDelayMessages(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	r.Hold = make(chan struct{})
	f.startTCP(2, 1, r)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	chunks, _ := hosttest.ChunksOf(16, 1<<20)
	o := hosttest.NewOutcome()
	hosttest.SendSource(n, 2, nil, &hosttest.Source{Chunks: chunks}, o.Done)
	r.Await(t, "the snapshot", func() bool { return r.Open == 1 })
	hosttest.Poll(t, "a full window", func() bool { return n.Stats().SnapshotBytesSent > 8<<20 })
	hosttest.Send(n, 2, "quick")
	r.Await(t, "the message", func() bool { return len(r.Received[1]) == 1 })
	close(r.Hold)
	if err := o.Wait(t); err != nil {
		t.Error(err)
	}
}

// Each side gives a snapshot up if the other one makes no progress.
func TestSnapshotStalls(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) {
		if c.Node == 1 {
			c.SnapshotStallTimeout = 50 * time.Millisecond
		}
	}
	r := hosttest.NewRecorder()
	r.Hold = make(chan struct{})
	f.startTCP(2, 1, r)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	o := hosttest.NewOutcome()
	hosttest.SendSource(n, 2, nil, &hosttest.Source{Chunks: [][]byte{{1}}}, o.Done)
	if err := o.Wait(t); !errors.Is(err, shard.ErrUnavailable) || !errors.Is(err, errStalled) {
		t.Errorf("a receiver that does not move: %v", err)
	}
	close(r.Hold)
	// Everything had been sent before, so the receiver may finish or abort it.
	r.Await(t, "its end", func() bool { return r.Open == 0 })

	// Node 1 receives from a peer that sends nothing more.
	s := openSnapshot(t, dialRaw(t, f.address(1)), handshakeOf(7, 1, 1), []byte{frameSnapshotHeader, 0})
	err := result(s)
	if !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("a sender that does not move: %v", err)
	}
}

// A node receives large snapshots at its own rate, however fast others send. Small ones and
// messages do not wait, and neither does Close.
func TestReceiveRateOfLargeSnapshots(t *testing.T) {
	f := newTCPFixture(t)
	f.adjust = func(c *Config) {
		if c.Node == 1 {
			c.SnapshotRate = 1
		}
	}
	r := hosttest.NewRecorder()
	slow := f.startTCP(1, 1, r)
	n := f.startTCP(2, 1, hosttest.NewRecorder())
	chunks, _ := hosttest.ChunksOf(3, 10_000)
	large, small := hosttest.NewOutcome(), hosttest.NewOutcome()
	hosttest.SendSource(n, 1, nil, &hosttest.Source{Chunks: chunks, Large: true}, large.Done)
	r.Await(t, "the first chunk", func() bool { return len(r.Sinks) == 1 && r.Sinks[0].Content.Len() > 0 })
	if wait := slow.receivePacer.Reserve(time.Since(slow.startTime), 0); wait < time.Hour {
		t.Errorf("after 10,000 bytes at a byte a second the next ones wait %v", wait)
	}
	hosttest.SendSource(n, 1, nil, &hosttest.Source{Chunks: chunks}, small.Done)
	if err := small.Wait(t); err != nil {
		t.Errorf("a small one meanwhile: %v", err)
	}
	hosttest.Send(n, 1, "quick")
	r.Await(t, "a message meanwhile", func() bool { return len(r.Received[2]) == 1 })
	f.stop(1)
	if err := large.Wait(t); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("the large one, when its receiver stops: %v", err)
	}
}

func openSnapshot(t *testing.T, p rawPeer, frames ...[]byte) *api.RawStream {
	t.Helper()
	s, err := api.OpenPeerSnapshot(p.context(), p.conn)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range frames {
		if err := s.Send(f, nil); err != nil && err != io.EOF {
			t.Fatal(err)
		}
	}
	return s
}

// result returns nil if the receiver confirms the snapshot, and its error otherwise.
func result(s *api.RawStream) error {
	for {
		b, err := s.Receive(handshakeBytesMax)
		if err != nil {
			return err
		}
		if len(b) == 1 && b[0] == frameSnapshotReceived {
			return nil
		}
	}
}

// A snapshot that is truncated, or whose end does not match, is aborted and never finished.
// A foreign client is refused before its header is read.
func TestSnapshotMustBeWhole(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	f.startTCP(1, 1, r)
	p := dialRaw(t, f.address(1))
	client, head := handshakeOf(7, 1, 1), []byte{frameSnapshotHeader, 0, 'h'}
	chunk := []byte{frameSnapshotChunk, 'a', 'b'}
	end := func(chunks, bytes uint64) []byte { return appendSnapshotEnd(nil, chunks, bytes) }
	foreign := appendHandshakeRequest(nil, &handshakeRequest{Cluster: shard.ClusterID{9}, Node: 7, Incarnation: 1, Process: 1, Target: 1,
		Versions: testVersions})
	for what, c := range map[string]struct {
		frames [][]byte
		sinks  int
	}{
		"foreign":          {[][]byte{foreign, head, chunk, end(1, 2)}, 0},
		"only a handshake": {[][]byte{client}, 0},
		"half a header":    {[][]byte{client, {frameSnapshotHeader}, chunk, end(1, 2)}, 0},
		"unknown class":    {[][]byte{client, {frameSnapshotHeader, 2, 'h'}, chunk, end(1, 2)}, 0},
		"no header":        {[][]byte{client, chunk, end(1, 2)}, 0},
		"empty frame":      {[][]byte{client, {}}, 0},
		"no end":           {[][]byte{client, head, chunk}, 1},
		"chunk missing":    {[][]byte{client, head, chunk, end(2, 4)}, 1},
		"bytes missing":    {[][]byte{client, head, chunk, end(1, 3)}, 1},
		"chunk too many":   {[][]byte{client, head, chunk, chunk, end(1, 2)}, 1},
		"bad end":          {[][]byte{client, head, chunk, {frameSnapshotEnd}}, 1},
		"another frame":    {[][]byte{client, head, {frameMessages}, end(0, 0)}, 1},
		"second header":    {[][]byte{client, head, head, end(0, 0)}, 1},
		"empty chunk":      {[][]byte{client, head, {}, end(0, 0)}, 1},
		"oversize chunk":   {[][]byte{client, head, append([]byte{frameSnapshotChunk}, make([]byte, SnapshotChunkBytesMax+1)...), end(1, SnapshotChunkBytesMax+1)}, 1},
		"oversize header":  {[][]byte{client, append([]byte{frameSnapshotHeader, 0}, make([]byte, SnapshotChunkBytesMax+1)...)}, 0},
	} {
		r.Mu.Lock()
		r.Sinks = nil
		r.Mu.Unlock()
		s := openSnapshot(t, p, c.frames...)
		if err := s.CloseSend(); err != nil {
			t.Fatal(err)
		}
		if err := result(s); err == nil {
			t.Errorf("%s: received", what)
		}
		r.Await(t, what+": the abort", func() bool { return r.Open == 0 })
		r.Mu.Lock()
		if len(r.Sinks) != c.sinks {
			t.Errorf("%s: %d sinks were opened", what, len(r.Sinks))
		}
		for _, sink := range r.Sinks {
			if sink.Finished != 0 || len(sink.Aborted) != 1 {
				t.Errorf("%s: finished %d times, aborted %d times", what, sink.Finished, len(sink.Aborted))
			}
		}
		r.Mu.Unlock()
	}
	if err := result(openSnapshot(t, p, client, head, chunk, chunk, end(2, 4))); err != nil {
		t.Errorf("a whole snapshot: %v", err)
	}
}

// A newer incarnation ends the snapshots of the older one.
func TestSnapshotOfOlderProcess(t *testing.T) {
	f := newTCPFixture(t)
	r := hosttest.NewRecorder()
	f.startTCP(1, 1, r)
	p := dialRaw(t, f.address(1))
	s := openSnapshot(t, p, handshakeOf(7, 1, 1), []byte{frameSnapshotHeader, 0})
	r.Await(t, "the sink", func() bool { return r.Open == 1 })
	// A message stream of the same process does not affect it.
	if _, err := answer(t, p.open(handshakeOf(7, 1, 1))); err != nil {
		t.Fatal(err)
	}
	if err := s.Send([]byte{frameSnapshotChunk, 'x'}, nil); err != nil {
		t.Fatal(err)
	}
	r.Await(t, "the chunk", func() bool { return r.Sinks[0].Content.Len() == 1 })
	if _, err := answer(t, p.open(handshakeOf(7, 2, 2))); err != nil {
		t.Fatal(err)
	}
	if err := result(s); !errors.Is(err, shard.ErrUnavailable) {
		t.Errorf("the older snapshot ended with %v", err)
	}
	r.Await(t, "the abort", func() bool { return len(r.Sinks[0].Aborted) == 1 })
}

// BenchmarkSmallSnapshots measures snapshots of one small chunk.
func BenchmarkSmallSnapshots(b *testing.B) {
	f := newTCPFixture(b)
	f.startTCP(2, 1, hosttest.NewRecorder())
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	results := make(chan error, 1000)
	chunk := make([]byte, 300)
	b.ReportAllocs()
	b.ResetTimer()
	started := 0
	for done := 0; done < b.N; {
		for started < b.N && started-done < 1000 {
			hosttest.SendSource(n, 2, nil, &hosttest.Source{Chunks: [][]byte{chunk}}, func(err error) { results <- err })
			started++
		}
		if err := <-results; err != nil {
			b.Fatal(err)
		}
		done++
	}
}
