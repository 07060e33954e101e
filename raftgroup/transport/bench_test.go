package transport

import (
	"runtime"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// BenchmarkMessages measures messages of 300 bytes, the size of a leader's appends, from
// one node to another over loopback.
func BenchmarkMessages(b *testing.B) {
	f := newTCPFixture(b)
	r := countingReceiver{done: make(chan struct{}, 1), want: b.N + 1}
	f.startTCP(2, 1, nil).Start(&r)
	n := f.startTCP(1, 1, hosttest.NewRecorder())
	const size = 300
	payload := make([]byte, size)
	encode := func(frame []byte) []byte { return append(frame, payload...) }
	n.Send(2, size, encode)
	for n.Stats().FramesSent == 0 {
		runtime.Gosched()
	}
	b.SetBytes(size)
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; {
		if n.Send(2, size, encode) {
			i++
		} else {
			runtime.Gosched()
		}
	}
	<-r.done
	b.StopTimer()
	s := n.Stats()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
	b.ReportMetric(float64(s.MessagesSent)/float64(s.FramesSent), "messages/frame")
}

// countingReceiver counts messages of 300 bytes.
type countingReceiver struct {
	hosttest.Recorder
	got, want int
	done      chan struct{}
}

func (r *countingReceiver) Receive(_ shard.NodeID, frame []byte) error {
	r.got += len(frame) / 300
	if r.got >= r.want {
		select {
		case r.done <- struct{}{}:
		default:
		}
	}
	return nil
}

// BenchmarkFrames sends a frame with one message back and forth between two nodes over loopback.
// It shows what a frame costs when there is nothing to pack: two of them an operation.
func BenchmarkFrames(b *testing.B) {
	f := newTCPFixture(b)
	ends := make(chan struct{}, 1)
	first, second := &echoReceiver{count: b.N, ends: ends}, &echoReceiver{count: b.N + 1}
	n := f.startTCP(1, 1, nil)
	first.reply = func() { n.Send(2, 300, appendPayload) }
	n.Start(first)
	other := f.startTCP(2, 1, nil)
	second.reply = func() { other.Send(1, 300, appendPayload) }
	other.Start(second)
	first.reply()
	for other.Stats().Connects == 0 {
		time.Sleep(time.Millisecond)
	}
	b.ReportAllocs()
	began := cputest.Used()
	b.ResetTimer()
	<-ends
	b.ReportMetric(float64(cputest.Used()-began)/float64(b.N), "cpu-ns/op")
}

var payloadOfFrame = make([]byte, 300)

func appendPayload(frame []byte) []byte { return append(frame, payloadOfFrame...) }

// echoReceiver answers each of the first frames.
type echoReceiver struct {
	hosttest.Recorder
	count int
	reply func()
	ends  chan struct{} // gets a value after the last one; may be nil
}

func (r *echoReceiver) Receive(shard.NodeID, []byte) error {
	if r.count--; r.count > 0 {
		r.reply()
	} else if r.ends != nil {
		r.ends <- struct{}{}
	}
	return nil
}

func (r *echoReceiver) PeerUnreachable(shard.NodeID) {}
