package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

var testCluster = shard.ClusterID{1, 2, 3}

// testTimeout bounds the time that a test waits for an event.
const testTimeout = 20 * time.Second

// recorder is a host that records what a transport delivers.
type recorder struct {
	mu          sync.Mutex
	changed     *sync.Cond
	received    map[shard.NodeID][]string // messages in order
	frames      map[shard.NodeID][]int    // messages per frame
	unreachable map[shard.NodeID]int
	sinks       []*sink
	open        int // sinks that are neither finished nor aborted
	openMax     int

	// The host's answers; set before the transport starts.
	refuseSnapshot error
	refuseLarge    bool
	addErr         error
	finishErr      error
	hold           chan struct{} // Add waits until it is closed, if not nil
	receiveErr     func(frame []byte) error
}

func newRecorder() *recorder {
	r := &recorder{received: map[shard.NodeID][]string{}, frames: map[shard.NodeID][]int{}, unreachable: map[shard.NodeID]int{}}
	r.changed = sync.NewCond(&r.mu)
	return r
}

// message returns a message of the tests: its length, then its text.
func message(text string) (size int, encode func([]byte) []byte) {
	return 4 + len(text), func(b []byte) []byte {
		b = binary.BigEndian.AppendUint32(b, uint32(len(text)))
		return append(b, text...)
	}
}

func (r *recorder) Receive(from shard.NodeID, frame []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.changed.Broadcast()
	if r.receiveErr != nil {
		if err := r.receiveErr(frame); err != nil {
			return err
		}
	}
	// The receiver owns the frame: no other code may notice that it is overwritten.
	whole := frame
	defer func() { clear(whole) }()
	n := 0
	for len(frame) > 0 {
		if len(frame) < 4 || uint32(len(frame)-4) < binary.BigEndian.Uint32(frame) {
			return fmt.Errorf("%w: test message", shard.ErrMalformed)
		}
		size := binary.BigEndian.Uint32(frame)
		r.received[from] = append(r.received[from], string(frame[4:4+size]))
		frame = frame[4+size:]
		n++
	}
	r.frames[from] = append(r.frames[from], n)
	return nil
}

func (r *recorder) PeerUnreachable(node shard.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unreachable[node]++
	r.changed.Broadcast()
}

// sink records a snapshot.
type sink struct {
	r        *recorder
	from     shard.NodeID
	header   string
	large    bool
	content  bytes.Buffer
	finished int
	aborted  []error
}

func (r *recorder) ReceiveSnapshot(from shard.NodeID, header []byte, large bool) (raftgroup.SnapshotSink, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refuseSnapshot != nil {
		return nil, r.refuseSnapshot
	}
	if r.refuseLarge && large {
		return nil, fmt.Errorf("busy: %w", shard.ErrBusy)
	}
	s := &sink{r: r, from: from, header: string(header), large: large}
	clear(header) // the receiver owns it, as it owns chunks
	r.sinks = append(r.sinks, s)
	r.open++
	r.openMax = max(r.openMax, r.open)
	r.changed.Broadcast()
	return s, nil
}

func (s *sink) Add(chunk []byte) error {
	if s.r.hold != nil {
		<-s.r.hold
	}
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	defer s.r.changed.Broadcast()
	if s.r.addErr != nil {
		return s.r.addErr
	}
	s.content.Write(chunk)
	clear(chunk)
	return nil
}

func (s *sink) Finish() error {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	defer s.r.changed.Broadcast()
	s.finished++
	s.r.open--
	return s.r.finishErr
}

func (s *sink) Abort(err error) {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	defer s.r.changed.Broadcast()
	s.aborted = append(s.aborted, err)
	s.r.open--
}

// await waits until cond holds. cond is called under r.mu.
func (r *recorder) await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	late := false
	timer := time.AfterFunc(testTimeout, func() {
		r.mu.Lock()
		late = true
		r.mu.Unlock()
		r.changed.Broadcast()
	})
	defer timer.Stop()
	r.mu.Lock()
	defer r.mu.Unlock()
	for !cond() {
		if late {
			t.Fatalf("waited in vain: %s", what)
		}
		r.changed.Wait()
	}
}

// poll waits for a condition that is not signaled.
func poll(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	deadline := time.After(testTimeout)
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("waited in vain: %s", what)
		}
	}
}

// source yields chunks, then err or io.EOF. It overwrites a chunk when the next one is
// read, as the interface permits.
type source struct {
	chunks      [][]byte
	err         error
	hold        chan struct{} // the second Next waits until it is closed, if not nil
	concurrency *concurrency  // counts the source from its second opening to its closing, if not nil

	large bool

	mu     sync.Mutex
	opened int
	nexts  int
	closed int
	sent   int // chunks read since it was opened
	last   []byte
}

// sendSource sends a snapshot. src yields it again each time it is opened.
func sendSource(tr raftgroup.Transport, to shard.NodeID, header []byte, src *source, done func(error)) {
	tr.SendSnapshot(to, func() (raftgroup.OutgoingSnapshot, error) {
		src.mu.Lock()
		defer src.mu.Unlock()
		src.opened++
		src.sent = 0
		if src.concurrency != nil && src.opened == 2 {
			src.concurrency.enter()
		}
		return raftgroup.OutgoingSnapshot{Header: header, Large: src.large, Chunks: src}, nil
	}, done)
}

// closedAsOftenAsOpened reports whether the source was closed as often as it was opened.
func (s *source) closedAsOftenAsOpened() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened == s.closed
}

func (s *source) Next() ([]byte, error) {
	s.mu.Lock()
	s.nexts++
	second := s.nexts == 2
	s.mu.Unlock()
	if second && s.hold != nil {
		<-s.hold
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.last)
	if len(s.chunks) == s.sent {
		if s.err != nil {
			return nil, s.err
		}
		return nil, io.EOF
	}
	s.last = bytes.Clone(s.chunks[s.sent])
	s.sent++
	return s.last, nil
}

func (s *source) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed++
	if s.concurrency != nil && s.closed == 2 {
		s.concurrency.now.Add(-1)
	}
	return nil
}

// concurrency counts the sources that are sent at the same time, and their maximum.
type concurrency struct{ now, most atomic.Int64 }

func (c *concurrency) enter() {
	n := c.now.Add(1)
	for most := c.most.Load(); n > most && !c.most.CompareAndSwap(most, n); most = c.most.Load() {
	}
}

// outcome waits for a snapshot's done callback and counts its calls.
type outcome struct {
	ch    chan error
	calls sync.Mutex
	n     int
}

func newOutcome() *outcome { return &outcome{ch: make(chan error, 16)} }

func (o *outcome) done(err error) {
	o.calls.Lock()
	o.n++
	o.calls.Unlock()
	o.ch <- err
}

func (o *outcome) wait(t *testing.T) error {
	t.Helper()
	select {
	case err := <-o.ch:
		return err
	case <-time.After(testTimeout):
		t.Fatal("a snapshot's done was not called")
		return nil
	}
}

func (o *outcome) once(t *testing.T) {
	t.Helper()
	o.calls.Lock()
	defer o.calls.Unlock()
	if o.n != 1 {
		t.Errorf("done was called %d times", o.n)
	}
}

var errTest = errors.New("made up by the test")
