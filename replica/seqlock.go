package replica

import (
	"sync"
	"sync/atomic"
)

// seqlock lets reads of a replica notice that its descriptor or its data was replaced
// under them. A read takes no lock and never delays the group.
//
// Ordinary writes need no such protection: a view of the engine is consistent, and versions
// are only added. But a split, a step of a merge, a membership change, an installed snapshot and a removal
// change the descriptor, which is in memory, and the data, which is in the engine, at two
// moments. A read between them would combine an old descriptor with new data. So:
//
//	writer: begin write (sequence turns odd); change data and descriptor; end write (even)
//	reader: begin (wait while odd); open a view; read; changed? then read again
//
// Invariant: if the same even sequence is seen before a view is opened and after it was read,
// then what was read belongs to the descriptor that was loaded in between.
type seqlock struct {
	sequence atomic.Uint64 // odd while a write is under way
	writes   int           // writes under way, which may overlap; owned by the group's turn

	mu      sync.Mutex
	waiting []*read     // until the sequence is even
	stopped atomic.Bool // the replica has stopped, and the sequence stays odd; stored under mu
}

// begin returns the sequence to compare with afterwards. ok is false while a write is under way.
func (l *seqlock) begin() (sequence uint64, ok bool) {
	sequence = l.sequence.Load()
	return sequence, sequence%2 == 0
}

// changed reports whether a write has begun since begin returned the sequence.
func (l *seqlock) changed(sequence uint64) bool { return l.sequence.Load() != sequence }

func (l *seqlock) beginWrite() {
	if l.writes == 0 {
		l.sequence.Add(1)
	}
	l.writes++
}

// endWrite returns the reads that have waited, for the caller to submit. It returns nil while
// another write is under way.
func (l *seqlock) endWrite() []*read {
	l.writes--
	if l.writes > 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sequence.Add(1)
	waiting := l.waiting
	l.waiting = nil
	return waiting
}

// stop returns the reads that wait for a write which will not end, for the caller to refuse.
func (l *seqlock) stop() []*read {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped.Store(true)
	waiting := l.waiting
	l.waiting = nil
	return waiting
}
