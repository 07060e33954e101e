package hosttest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// Timeout bounds the time that a test waits for an event.
const Timeout = 20 * time.Second

// Recorder is a host that records what a transport delivers.
type Recorder struct {
	Mu          sync.Mutex
	changed     *sync.Cond
	Received    map[shard.NodeID][]string // messages in order
	frames      map[shard.NodeID][]int    // messages per frame
	Unreachable map[shard.NodeID]int
	Refused     map[shard.NodeID]int
	Sinks       []*Sink
	Open        int // sinks that are neither finished nor aborted
	OpenMax     int

	// The host's answers; set before the transport starts.
	RefuseSnapshot error
	RefuseLarge    bool
	AddErr         error
	FinishErr      error
	Hold           chan struct{} // Add waits until it is closed, if not nil
	ReceiveErr     func(frame []byte) error
}

func NewRecorder() *Recorder {
	r := &Recorder{Received: map[shard.NodeID][]string{}, frames: map[shard.NodeID][]int{}, Unreachable: map[shard.NodeID]int{},
		Refused: map[shard.NodeID]int{}}
	r.changed = sync.NewCond(&r.Mu)
	return r
}

// Message returns a message of the tests: its length, then its text.
func Message(text string) (size int, encode func([]byte) []byte) {
	return 4 + len(text), func(b []byte) []byte {
		b = binary.BigEndian.AppendUint32(b, uint32(len(text)))
		return append(b, text...)
	}
}

func (r *Recorder) Receive(from shard.NodeID, frame []byte) error {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	defer r.changed.Broadcast()
	if r.ReceiveErr != nil {
		if err := r.ReceiveErr(frame); err != nil {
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
		r.Received[from] = append(r.Received[from], string(frame[4:4+size]))
		frame = frame[4+size:]
		n++
	}
	r.frames[from] = append(r.frames[from], n)
	return nil
}

func (r *Recorder) PeerUnreachable(node shard.NodeID) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Unreachable[node]++
	r.changed.Broadcast()
}

func (r *Recorder) PeerRefused(node shard.NodeID) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Refused[node]++
	r.changed.Broadcast()
}

// Sink records a snapshot.
type Sink struct {
	r        *Recorder
	From     shard.NodeID
	Header   string
	Large    bool
	Content  bytes.Buffer
	Finished int
	Aborted  []error
}

func (r *Recorder) ReceiveSnapshot(from shard.NodeID, header []byte, large bool) (raftgroup.SnapshotSink, error) {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if r.RefuseSnapshot != nil {
		return nil, r.RefuseSnapshot
	}
	if r.RefuseLarge && large {
		return nil, fmt.Errorf("busy: %w", shard.ErrBusy)
	}
	s := &Sink{r: r, From: from, Header: string(header), Large: large}
	clear(header) // the receiver owns it, as it owns chunks
	r.Sinks = append(r.Sinks, s)
	r.Open++
	r.OpenMax = max(r.OpenMax, r.Open)
	r.changed.Broadcast()
	return s, nil
}

func (s *Sink) Add(chunk []byte) error {
	if s.r.Hold != nil {
		<-s.r.Hold
	}
	s.r.Mu.Lock()
	defer s.r.Mu.Unlock()
	defer s.r.changed.Broadcast()
	if s.r.AddErr != nil {
		return s.r.AddErr
	}
	s.Content.Write(chunk)
	clear(chunk)
	return nil
}

func (s *Sink) Finish() error {
	s.r.Mu.Lock()
	defer s.r.Mu.Unlock()
	defer s.r.changed.Broadcast()
	s.Finished++
	s.r.Open--
	return s.r.FinishErr
}

func (s *Sink) Abort(err error) {
	s.r.Mu.Lock()
	defer s.r.Mu.Unlock()
	defer s.r.changed.Broadcast()
	s.Aborted = append(s.Aborted, err)
	s.r.Open--
}

// Await waits until cond holds. cond is called under r.Mu.
func (r *Recorder) Await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	late := false
	timer := time.AfterFunc(Timeout, func() {
		r.Mu.Lock()
		late = true
		r.Mu.Unlock()
		r.changed.Broadcast()
	})
	defer timer.Stop()
	r.Mu.Lock()
	defer r.Mu.Unlock()
	for !cond() {
		if late {
			t.Fatalf("waited in vain: %s", what)
		}
		r.changed.Wait()
	}
}

// Poll waits for a condition that is not signaled.
func Poll(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	deadline := time.After(Timeout)
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("waited in vain: %s", what)
		}
	}
}

// Source yields chunks, then Err or io.EOF. It overwrites a chunk when the next one is
// read, as the interface permits.
type Source struct {
	Chunks      [][]byte
	Err         error
	Hold        chan struct{} // the second Next waits until it is closed, if not nil
	Concurrency *Concurrency  // counts the source from its second opening to its closing, if not nil

	Large bool

	Mu     sync.Mutex
	Opened int
	nexts  int
	Closed int
	sent   int // chunks read since it was opened
	last   []byte
}

// SendSource sends a snapshot. src yields it again each time it is opened.
func SendSource(tr raftgroup.Transport, to shard.NodeID, header []byte, src *Source, done func(error)) {
	tr.SendSnapshot(to, func() (raftgroup.OutgoingSnapshot, error) {
		src.Mu.Lock()
		defer src.Mu.Unlock()
		src.Opened++
		src.sent = 0
		if src.Concurrency != nil && src.Opened == 2 {
			src.Concurrency.enter()
		}
		return raftgroup.OutgoingSnapshot{Header: header, Large: src.Large, Chunks: src}, nil
	}, done)
}

// ClosedAsOftenAsOpened reports whether the source was closed as often as it was opened.
func (s *Source) ClosedAsOftenAsOpened() bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Opened == s.Closed
}

func (s *Source) Next() ([]byte, error) {
	s.Mu.Lock()
	s.nexts++
	second := s.nexts == 2
	s.Mu.Unlock()
	if second && s.Hold != nil {
		<-s.Hold
	}
	s.Mu.Lock()
	defer s.Mu.Unlock()
	clear(s.last)
	if len(s.Chunks) == s.sent {
		if s.Err != nil {
			return nil, s.Err
		}
		return nil, io.EOF
	}
	s.last = bytes.Clone(s.Chunks[s.sent])
	s.sent++
	return s.last, nil
}

func (s *Source) Close() error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Closed++
	if s.Concurrency != nil && s.Closed == 2 {
		s.Concurrency.now.Add(-1)
	}
	return nil
}

// Concurrency counts the sources that are sent at the same time, and their maximum.
type Concurrency struct {
	now  atomic.Int64
	Most atomic.Int64
}

func (c *Concurrency) enter() {
	n := c.now.Add(1)
	for most := c.Most.Load(); n > most && !c.Most.CompareAndSwap(most, n); most = c.Most.Load() {
	}
}

// Outcome waits for a snapshot's done callback and counts its calls.
type Outcome struct {
	ch    chan error
	calls sync.Mutex
	N     int
}

func NewOutcome() *Outcome { return &Outcome{ch: make(chan error, 16)} }

func (o *Outcome) Done(err error) {
	o.calls.Lock()
	o.N++
	o.calls.Unlock()
	o.ch <- err
}

func (o *Outcome) Wait(t *testing.T) error {
	t.Helper()
	select {
	case err := <-o.ch:
		return err
	case <-time.After(Timeout):
		t.Fatal("a snapshot's done was not called")
		return nil
	}
}

func (o *Outcome) Once(t *testing.T) {
	t.Helper()
	o.calls.Lock()
	defer o.calls.Unlock()
	if o.N != 1 {
		t.Errorf("done was called %d times", o.N)
	}
}

// Send sends a message of the tests.
func Send(tr raftgroup.Transport, to shard.NodeID, text string) bool {
	size, encode := Message(text)
	return tr.Send(to, size, encode)
}

// ChunksOf returns n chunks of a size, and all their bytes.
func ChunksOf(n, size int) (chunks [][]byte, all []byte) {
	for i := range n {
		c := bytes.Repeat([]byte{byte(i + 1)}, size)
		chunks = append(chunks, c)
		all = append(all, c...)
	}
	return chunks, all
}
