package admission

import (
	"sync"
	"time"
)

const (
	// unreadTime is how long the client of a stream may read nothing while other streams wait for its memory.
	unreadTime = 3 * time.Second
	// recheckInterval is how often a stream that waits for memory looks for room, and for clients that do not read.
	recheckInterval = 50 * time.Millisecond
)

// Receiver tells whether the client of a stream reads its responses.
type Receiver struct {
	// GiveUp makes the transport drop the stream's responses. It is called at most once, on its own goroutine.
	GiveUp func()

	givenUp sync.Once

	mu         sync.Mutex
	unread     int // responses that the transport has
	progressAt time.Time
}

// BeginResponse notes that the transport has a response to write, until EndResponse.
func (r *Receiver) BeginResponse() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unread++
	if r.unread == 1 {
		r.progressAt = time.Now()
	}
}

// NoteProgress notes that the transport has written a chunk of a response.
func (r *Receiver) NoteProgress() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progressAt = time.Now()
}

// EndResponse notes that the transport has written or dropped a response.
func (r *Receiver) EndResponse() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unread--
	if r.unread > 0 {
		r.progressAt = time.Now()
	}
}

// isStalled reports whether the client has had something to read for unreadTime, and has not. r may be nil.
func (r *Receiver) isStalled() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unread > 0 && time.Since(r.progressAt) >= unreadTime
}
