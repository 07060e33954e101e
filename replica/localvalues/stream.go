package localvalues

import (
	"errors"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// waitMax is how long a response may wait for a replica and its disk. It is below the silence after which the
	// router doubts a connection.
	waitMax = 900 * time.Millisecond
	// heldBytesMax bounds the frames that wait in one stream.
	heldBytesMax = 16 << 20
	// batchBytesMax bounds the responses that become one frame, with their values. The last one may exceed it.
	batchBytesMax = 1 << 20
)

var errLagging = errors.New("a replica on this node lags behind its leader")

// Dialer returns a dialer whose streams have their values filled in. The router that uses it must only watch, because
// responses wait for each other. observe gets the newest revision of each frame, before the router does.
func (f *Filler) Dialer(inner router.Dialer, observe func(shard.Revision)) router.Dialer {
	return dialer{inner, f, observe}
}

type dialer struct {
	router.Dialer
	filler  *Filler
	observe func(shard.Revision)
}

func (d dialer) Open(address string, h router.StreamHandler) router.Stream {
	return d.Dialer.Open(address, &stream{StreamHandler: h, filler: d.filler, observe: d.observe})
}

// stream stands between a connection and the router's handler of it.
type stream struct {
	router.StreamHandler
	filler  *Filler
	observe func(shard.Revision)
	listed  bool // in Filler.waiting, and guarded by its lock

	mu        sync.Mutex // is held while the handler is called, which keeps the order
	held      []arrival
	heldBytes int
	reading   *batch // the first arrivals, while the pool reads their values
	timerSet  bool
}

// arrival is a response, or a whole frame in which nothing is omitted.
type arrival struct {
	frame    []byte
	response shard.Response
	omitted  *omittedEvents // nil if the response is complete
	newest   shard.Revision // of the response's frame
	bytes    int            // as it has arrived
	deadline time.Duration
}

// batch is some responses that become one frame.
type batch struct {
	arrivals []arrival
	reads    bool // one has omitted values that a replica has reached
}

// Received implements router.StreamHandler.
func (s *stream) Received(frame []byte) {
	arrivals := s.divide(frame)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(arrivals) == 0 && len(s.held) == 0 {
		s.StreamHandler.Received(frame)
		return
	}
	if len(arrivals) == 0 {
		arrivals = []arrival{{frame: frame, bytes: len(frame)}}
	}
	deadline := s.filler.now() + waitMax
	for _, a := range arrivals {
		a.deadline = deadline
		s.held, s.heldBytes = append(s.held, a), s.heldBytes+a.bytes
	}
	s.advanceLocked()
	for _, a := range s.held[max(len(s.held)-len(arrivals), 0):] {
		if a.omitted != nil && !s.filler.isSuspended() { // their replicas apply side by side
			s.await(a.omitted)
		}
	}
}

// divide returns the responses of a frame, or nothing if none has omitted values. The router reports what is malformed.
func (s *stream) divide(frame []byte) (arrivals []arrival) {
	omits := false
	newest, err := shard.DecodeResponses(frame, func(p shard.Response) { omits = omits || isOmitted(p.Result.Value) })
	if err != nil {
		return nil
	}
	s.observe(newest)
	if !omits {
		return nil
	}
	_, _ = shard.DecodeResponses(frame, func(p shard.Response) {
		a := arrival{response: p, newest: newest, bytes: responseBytes + len(p.Result.Value)}
		if isOmitted(p.Result.Value) {
			a.omitted, _ = decodeOmitted(p.Result.Value)
		}
		arrivals = append(arrivals, a)
	})
	return arrivals
}

// responseBytes is about the memory of an arrival besides its events.
const responseBytes = 256

// Closed implements router.StreamHandler. What is held is lost, as if it had not arrived.
func (s *stream) Closed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held, s.heldBytes, s.reading = nil, 0, nil
	s.StreamHandler.Closed(err)
}

// advanceLater keeps the locks of streams and routers away from the caller, which is a raft worker.
func (s *stream) advanceLater() {
	s.filler.cfg.DiskPool.Submit(func() {
		s.mu.Lock()
		b := s.nextReadLocked()
		s.mu.Unlock()
		s.read(b)
	})
}

func (s *stream) advanceLocked() {
	if b := s.nextReadLocked(); b != nil {
		s.filler.cfg.DiskPool.Submit(func() { s.read(b) })
	}
}

// nextReadLocked delivers what needs no read. It returns the batch that the caller must pass to read, or nil.
func (s *stream) nextReadLocked() *batch {
	if len(s.held) > 0 && (s.filler.now() >= s.held[0].deadline || s.heldBytes > heldBytesMax) {
		s.filler.suspend(errLagging)
		s.reading = nil // the disk may hang
	}
	defer s.setTimerLocked()
	for s.reading == nil && len(s.held) > 0 {
		if frame := s.held[0].frame; frame != nil {
			s.deliverLocked(frame, 1)
			continue
		}
		b := s.nextBatchLocked()
		switch {
		case len(b.arrivals) == 0:
			return nil
		case b.reads:
			s.reading = b
			return b
		}
		s.deliverLocked(b.encode(), len(b.arrivals))
	}
	return nil
}

// nextBatchLocked returns copies of the first responses, up to one that has to wait for its replica.
func (s *stream) nextBatchLocked() *batch {
	b := new(batch)
	for i, bytes := 0, 0; i < len(s.held) && s.held[i].frame == nil && bytes < batchBytesMax; i++ {
		a := &s.held[i]
		if a.omitted != nil {
			switch s.await(a.omitted) {
			case Behind:
				return b
			case Unusable:
				s.filler.refuse(a)
			case Reached:
				b.reads, bytes = true, bytes+int(a.omitted.bytes)
			}
		}
		b.arrivals, bytes = append(b.arrivals, *a), bytes+a.bytes
	}
	return b
}

// await is Replicas.Await. The stream is listed first, or it could miss the call of Applied.
func (s *stream) await(o *omittedEvents) Progress {
	if s.filler.isSuspended() {
		return Unusable
	}
	s.filler.list(s)
	return s.filler.cfg.Replicas.Await(o.applied, o.events[len(o.events)-1].Revision)
}

// read runs on the pool. It reads and delivers a batch, and then those that are ready after it.
func (s *stream) read(b *batch) {
	for b != nil {
		s.filler.fill(b)
		frame := b.encode()
		s.mu.Lock()
		if s.reading == b {
			s.reading = nil
			s.deliverLocked(frame, len(b.arrivals))
		}
		b = s.nextReadLocked()
		s.mu.Unlock()
	}
}

// deliverLocked hands the router the frame of the first n arrivals.
func (s *stream) deliverLocked(frame []byte, n int) {
	for _, a := range s.held[:n] {
		s.heldBytes -= a.bytes
	}
	clear(s.held[:n])
	s.held = s.held[n:]
	s.StreamHandler.Received(frame)
}

func (s *stream) setTimerLocked() {
	if s.timerSet || len(s.held) == 0 {
		return
	}
	s.timerSet = true
	f := s.filler
	f.cfg.Env.AfterFunc(s.held[0].deadline-f.now(), f.timers, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.timerSet = false
		s.advanceLocked()
	})
}

func (b *batch) encode() []byte {
	size := 0
	for i := range b.arrivals {
		size += responseBytes + len(b.arrivals[i].response.Result.Value)
	}
	frame := shard.BeginResponses(make([]byte, 0, size), b.arrivals[len(b.arrivals)-1].newest)
	for i := range b.arrivals {
		frame = shard.AppendResponse(frame, &b.arrivals[i].response)
	}
	return frame
}

// fill completes the responses of a batch, or replaces them with errors. It may wait for the disk.
func (f *Filler) fill(b *batch) {
	v := f.cfg.Engine.NewView()
	var failure error
	for i := range b.arrivals {
		if a := &b.arrivals[i]; a.omitted != nil && failure == nil {
			a.response.Result.Value, failure = a.omitted.fill(v)
		}
	}
	failure = errors.Join(failure, v.Close())
	if failure != nil {
		f.suspend(failure)
	}
	for i := range b.arrivals {
		switch a := &b.arrivals[i]; {
		case a.omitted == nil: // it was complete
		case failure != nil:
			f.refuse(a)
		default:
			f.bytes.Add(a.omitted.bytes)
		}
	}
}

// refuse makes the router subscribe again.
func (f *Filler) refuse(a *arrival) {
	f.fallbacks.Add(1)
	a.response, a.omitted = shard.Response{ID: a.response.ID, Err: shard.ErrBusy}, nil
}
