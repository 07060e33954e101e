package overload

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A node reports overload once requests have been delayed for overloadAfter, until none was for overloadMemory.
	overloadAfter  = 2 * time.Second
	overloadMemory = 3 * time.Second

	// syncTimeMax bounds what the targets allow for a sync. A disk that is slower counts as congested.
	syncTimeMax = time.Second

	// CallDelay is the mean over about delayCalls calls, and counts for delayMemory after the last one.
	delayCalls  = 16
	delayMemory = time.Second
	// Below delayMin the mean is not kept up to date, which spares a healthy node a store for each call.
	delayMin = 16 * time.Millisecond
)

// Monitor collects a node's evidence of congestion, and what operators see of it. It is safe for concurrent use.
type Monitor struct {
	// Now is the clock of the node's queues and windows.
	Now func() time.Duration
	// WorkersBusy returns how long each raft worker has run so far. It may be nil.
	WorkersBusy func() []time.Duration
	// CPUScarcity returns 0 while most of the machine's CPU is idle, and up to 1 as it runs out. It may be nil.
	CPUScarcity func() float64
	// Rejected counts the calls that could not begin in time, and Dropped the requests whose callers had left.
	Rejected, Dropped atomic.Uint64
	// Unlimited turns the node's adaptive limits off. Requests then wait only for memory.
	Unlimited atomic.Bool

	congestedAt atomic.Int64 // a time of Now; 0: never
	syncTime    atomic.Int64
	// The result of CallDelay, and when it was last changed:
	callDelay, callDelayAt atomic.Int64

	mu sync.Mutex
	// The first and the last delayed request of a series without a long gap, and when that series ends:
	first, last, until time.Duration
}

// NoteCongestion records that a request of this node has waited long for a CPU or a disk, here or on another node.
func (m *Monitor) NoteCongestion() { m.congestedAt.Store(int64(max(m.Now(), 1))) }

// WasCongested reports whether there was evidence of congestion within some time.
func (m *Monitor) WasCongested(within time.Duration) bool {
	at := time.Duration(m.congestedAt.Load())
	return at != 0 && m.Now()-at < within
}

// NoteCall records by how much a small call has exceeded the time of its round trips and syncs. The mean is an
// estimate, so a lost update does not matter.
func (m *Monitor) NoteCall(delay time.Duration) {
	if max(delay, time.Duration(m.callDelay.Load())) < delayMin {
		return
	}
	mean := m.CallDelay()
	mean += (min(max(delay, 0), SlowRequest) - mean) / delayCalls
	m.callDelay.Store(int64(mean))
	m.callDelayAt.Store(int64(m.Now()))
}

// CallDelay returns the mean delay of the last small calls, or 0 if there were none lately.
func (m *Monitor) CallDelay() time.Duration {
	if m.Now()-time.Duration(m.callDelayAt.Load()) > delayMemory {
		return 0
	}
	return time.Duration(m.callDelay.Load())
}

// SetSyncTime records how long a sync currently takes on the disks that a commit waits for.
func (m *Monitor) SetSyncTime(d time.Duration) { m.syncTime.Store(int64(min(d, syncTimeMax))) }

// Syncs returns the time of n syncs. One sync covers any number of writes, so admitting fewer does not save this time.
func (m *Monitor) Syncs(n int) time.Duration { return time.Duration(int64(n) * m.syncTime.Load()) }

// NoteWait records that a request has left a Queue.
func (m *Monitor) NoteWait(waited time.Duration, served bool) {
	if served && waited < SlowRequest {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.Now()
	if now >= m.until {
		m.first = now
	}
	m.last, m.until = now, now+overloadMemory
}

// SinceLastDelay returns the time since a request was last delayed or rejected.
func (m *Monitor) SinceLastDelay() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Now() - m.last
}

// Overloaded returns how long the node has been delaying or rejecting requests, or 0. A short burst does not count.
func (m *Monitor) Overloaded() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.Now()
	if now >= m.until || m.last-m.first < overloadAfter {
		return 0
	}
	return now - m.first
}
