package certs

import (
	"container/list"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// runnableHandshakesPerCPU keeps the delay of other goroutines to tens of milliseconds, even with an RSA key.
	runnableHandshakesPerCPU = 16
	// A port with more than burstHandshakes under way has a burst, in which each gets burstGrace beyond its timeout.
	// A process that opens so many connections at once is slow to complete any of them.
	burstHandshakes = 512
	burstGrace      = 50 * time.Second
)

// handshakeQueue bounds the TLS handshakes of a port that wait in Go's run queue. Thousands of them would delay Raft's
// heartbeats by seconds. The newest handshake goes first, because the caller of the oldest may have given up.
type handshakeQueue struct {
	burstAt atomic.Pointer[time.Time] // when a handshake last began in a burst

	mu      sync.Mutex
	free    int       // slots
	waiting list.List // of chan struct{}, which is closed to pass on a slot
}

// acquire waits for a slot, and returns false if ctx ends first.
func (q *handshakeQueue) acquire(ctx context.Context) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free > 0 {
		q.free--
		return true
	}
	granted := make(chan struct{})
	element := q.waiting.PushBack(granted)
	q.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	q.mu.Lock()
	select {
	case <-granted:
		return true
	default:
		q.waiting.Remove(element)
		return false
	}
}

func (q *handshakeQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if newest := q.waiting.Back(); newest != nil {
		close(q.waiting.Remove(newest).(chan struct{}))
	} else {
		q.free++
	}
}

// awaitCPUKey is the key of the function behind awaitCPU in the context of a handshake.
type awaitCPUKey struct{}

// withTimeout returns the context of a handshake. The time in the queue does not count: it is not the caller's fault.
func (q *handshakeQueue) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	began, timer := time.Now(), time.AfterFunc(timeout, func() {
		if at := q.burstAt.Load(); at != nil && time.Since(*at) < burstGrace {
			select {
			case <-time.After(burstGrace):
			case <-ctx.Done():
			}
		}
		cancel(errTooSlow)
	})
	await := func() {
		timer.Stop()
		remaining := timeout - time.Since(began)
		defer timer.Reset(remaining)
		if ok := q.acquire(ctx); ok {
			runtime.Gosched() // a slot covers only this wait, so a slow caller cannot hold one
			q.release()
		}
	}
	return context.WithValue(ctx, awaitCPUKey{}, await), func() {
		timer.Stop()
		cancel(nil)
	}
}

// awaitCPU passes through the port's queue. It is called once, between the caller's hello and the key exchange.
func awaitCPU(ctx context.Context) error {
	if await, ok := ctx.Value(awaitCPUKey{}).(func()); ok {
		await()
	}
	return ctx.Err()
}
