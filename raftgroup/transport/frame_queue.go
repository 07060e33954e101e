package transport

import (
	"fmt"
	"sync"

	"github.com/kiloraft/kiloraft/api"
)

// frameQueue holds the frames that wait for one node, in order. Messages are added to the
// last one. Urgent messages have a frame of their own, which leaves before all others. Not
// safe for concurrent use: the owner has a lock.
//
// Invariants: bytes is the sum of the lengths of frames and never exceeds bytesMax. The
// urgent frame has at most frameMax bytes and does not count. Every frame has at least one
// message.
type frameQueue struct {
	bytesMax int // of all frames together
	frameMax int // size of a frame; a larger message has a frame of its own

	frames []*messageFrame
	head   int // frames[:head] were taken
	bytes  int
	taken  uint64        // the bytes of all frames that were taken, except urgent ones
	urgent *messageFrame // nil if no urgent message waits
}

// frameOverhead is what a frame has before its messages: its length and its kind.
const frameOverhead = api.FrameHeaderBytes + 1

// messageFrame is a frame with its number of messages.
type messageFrame struct {
	bytes    []byte
	messages int
	urgent   bool // it leaves whole, or later urgent messages would overtake it
}

const (
	frameCapacityMin = 8 << 10
	// frameCapacityMax is the largest buffer that is reused, so that the memory of a huge frame
	// is released.
	frameCapacityMax = 2 << 20
)

var messageFrames = sync.Pool{New: func() any { return &messageFrame{bytes: make([]byte, 0, frameCapacityMin)} }}

// newMessageFrame returns a frame without messages. Its user recycles it.
func newMessageFrame() *messageFrame {
	f := messageFrames.Get().(*messageFrame)
	*f = messageFrame{bytes: append(f.bytes[:0], 0, 0, 0, 0, frameMessages)}
	return f
}

func (f *messageFrame) recycle() {
	if cap(f.bytes) <= frameCapacityMax {
		messageFrames.Put(f)
	}
}

// add encodes a message of at most size bytes into the frame, and returns its size.
func (f *messageFrame) add(size int, encode func([]byte) []byte) int {
	before := len(f.bytes)
	f.bytes = encode(f.bytes)
	added := len(f.bytes) - before
	if added < 0 || added > size {
		panic(fmt.Sprintf("a message was announced with at most %d bytes and encoded with %d", size, added))
	}
	f.messages++
	return added
}

// add encodes a message of at most size bytes. It returns false if the message does not
// fit.
func (q *frameQueue) add(size int, encode func([]byte) []byte) bool {
	if q.bytes+size+frameOverhead > q.bytesMax {
		return false
	}
	last := len(q.frames) - 1
	if last < q.head || len(q.frames[last].bytes)+size > q.frameMax {
		if len(q.frames) == cap(q.frames) && q.head > 0 {
			// Reuse the space of taken frames: a queue that never runs empty must not grow.
			q.frames = q.frames[:copy(q.frames, q.frames[q.head:])]
			q.head = 0
		}
		q.frames = append(q.frames, newMessageFrame())
		q.bytes += frameOverhead
		last = len(q.frames) - 1
	}
	q.bytes += q.frames[last].add(size, encode)
	return true
}

// addUrgent is add for an urgent message.
func (q *frameQueue) addUrgent(size int, encode func([]byte) []byte) bool {
	if q.urgentBytes()+size > q.frameMax {
		return false
	}
	if q.urgent == nil {
		q.urgent = newMessageFrame()
		q.urgent.urgent = true
	}
	q.urgent.add(size, encode)
	return true
}

func (q *frameQueue) urgentBytes() int {
	if q.urgent == nil {
		return 0
	}
	return len(q.urgent.bytes)
}

// takeUrgent removes and returns the urgent frame, or nil.
func (q *frameQueue) takeUrgent() *messageFrame {
	f := q.urgent
	q.urgent = nil
	return f
}

// take removes and returns the first frame, or nil.
func (q *frameQueue) take() *messageFrame {
	if q.urgent != nil {
		return q.takeUrgent()
	}
	if q.head == len(q.frames) {
		return nil
	}
	f := q.frames[q.head]
	q.frames[q.head] = nil
	q.head++
	q.bytes -= len(f.bytes)
	q.taken += uint64(len(f.bytes))
	if q.head == len(q.frames) {
		q.frames, q.head = q.frames[:0], 0
	}
	return f
}

// empty reports whether no frame waits.
func (q *frameQueue) empty() bool { return q.head == len(q.frames) && q.urgent == nil }
