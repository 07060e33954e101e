package replica

import (
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
)

// readBacklogAfter is the wait from which on reads are no longer served in the order of arrival.
const readBacklogAfter = 50 * time.Millisecond

// readBacklog takes over the reads of a fifo in which they wait too long (backlog.go).
type readBacklog struct {
	overload.Queue[*read]
	store *Store
}

// take moves up to n reads to the end of taken. These may be abandoned ones, which readQueue.begin refuses.
func (b *readBacklog) take(waiting *fifo[*read], taken []*read, n int) []*read {
	s := b.store
	now := s.slow.now()
	if b.Len() == 0 && (waiting.len() == 0 || now-waiting.items[waiting.head].queuedAt < readBacklogAfter) {
		return waiting.take(taken, n)
	}
	for _, rd := range waiting.take(nil, waiting.len()) {
		if rd.wait == notBacklogged {
			b.Push(rd, s.callerOf(rd.stream), overload.CommandCost(&rd.command, rd.bytes), rd.queuedAt)
		} else {
			waiting.push(rd) // a read waits in the backlog only once
		}
	}
	returned := waiting.len()
	taken = waiting.take(taken, n)
	for range min(n-returned, b.Len()) {
		rd, abandoned := b.Pop(now)
		rd.wait = s.noteWait(now-rd.queuedAt, abandoned)
		taken = append(taken, rd)
	}
	return taken
}

// Abandoned implements overload.Request.
func (rd *read) Abandoned() (at time.Duration, ok bool) {
	return rd.stream.abandoned(rd.id)
}
