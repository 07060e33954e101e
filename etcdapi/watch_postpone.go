package etcdapi

// One large event for many watches can exceed the budget of watches, although all their clients read. But events are
// also on the disks. So a member of a group that has no room is postponed: it drops its queue and its own watcher, and
// keeps only its position. When its stream asks for more, it waits for a slot (admission.EvictableReservation.Refetch),
// and reads from that position.
//
// Invariants:
//   - What a member reads with a slot is delivered, so every member makes progress.
//   - A member is never postponed between the fragments of a revision.

import (
	"context"
	"errors"
	"sync"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// errPostponed ends a member's own watcher. No client gets it.
var errPostponed = errors.New("the node has no room for the events of this watch at the moment")

// readState says who waits for the own watcher of a member.
type readState uint8

const (
	readAhead    readState = iota // nobody: the watcher fills its buffer
	readAwaited                   // the stream
	readWithSlot                  // the stream, which has waited for a slot
)

// postponedWatches are those of one stream. They wait for one slot at a time, so a stream with many delays no other.
type postponedWatches struct {
	open      watchOpener // for refetches, whose copies must not delay the calls of others; see clientForWatch
	start     sync.Once
	refetches *admission.Queue[func()]
}

// add queues a member whose stream asks for more. It does not block.
func (p *postponedWatches) add(m *groupMember, done deliverFunc) {
	p.start.Do(func() {
		p.refetches = admission.NewQueue[func()](m.memory)
		go p.run(m.ctx)
	})
	p.refetches.Put(func() { m.refetch(done) }, 0)
}

func (p *postponedWatches) run(ctx context.Context) {
	for {
		select {
		case <-p.refetches.Ready():
		case <-ctx.Done():
			return
		}
		refetches, _ := p.refetches.Take()
		for i := 0; i < len(refetches) && ctx.Err() == nil; i++ {
			refetches[i]()
		}
	}
}

// refetch reads the next delivery of a postponed member. It returns when it has released its slot.
func (m *groupMember) refetch(done deliverFunc) {
	m.memory.Refetch(m.ctx, func() (_, _ <-chan struct{}) {
		arrived, sent := make(chan struct{}), make(chan struct{})
		m.group.mu.Lock()
		m.sent = sent
		m.group.mu.Unlock()
		m.read(readWithSlot, func(list eventList, closed client.Revision, err error) {
			done(list, closed, err)
			close(arrived)
		})
		return arrived, sent
	})
}

// releaseSlotLocked ends a refetch that waits until its delivery was sent.
func (m *groupMember) releaseSlotLocked() {
	if m.sent != nil {
		close(m.sent)
		m.sent = nil
	}
}

func (m *groupMember) postponeLocked() {
	m.closeOwnLocked()
	m.detachLocked()
	m.postponed = true
}

func (m *groupMember) mayPostponeLocked() bool { return m.state != readWithSlot && !m.divided }

// budgetHasRoom reports whether a member that holds some events may add more.
func (m *groupMember) budgetHasRoom(heldBytes, bytes int) bool {
	return bytes == 0 || m.memory.IsModest(heldBytes, bytes) || m.memory.HasRoom(bytes)
}

// fitBuffer shrinks the buffer of a watcher if idle watches take most of the budget. A buffer for which there is never
// room would be dropped and refetched at each delivery.
func fitBuffer(bytes int, budget *admission.EvictingBudget) int {
	return min(bytes, max(budget.EventBytesMax()/burstFraction, watchBufferBytesMin))
}

// roomNeeded returns the room for a response of the member's own watcher. A fragment needs much more than its size:
// the rest of its revision follows, for all watches at once, and cannot be postponed.
func (m *groupMember) roomNeeded(res client.WatchResponse) int {
	bytes := sizeOfEvents(res.Events)
	if res.Fragment && bytes > admission.ModestEventBytes {
		bytes += m.memory.Budget().EventBytesMax() / 4
	}
	return bytes
}

// ownMeter returns the client.WatchOptions.Meter of the member's own watcher. It ends a watcher whose buffer grows
// without room. An awaited one is ended only as the last resort: its delivery tells up to where its keys were quiet,
// and its older position may be compacted.
func (m *groupMember) ownMeter() func(bytes int) error {
	reserve, grown, unreserved := m.memory.WatchMeter(), 0, 0
	return func(bytes int) error {
		grown += bytes
		unreserved += bytes
		if bytes < 0 {
			grown = 0 // there was a delivery
		}
		if grown > admission.ModestEventBytes {
			m.group.mu.Lock()
			state, mayPostpone := m.state, m.mayPostponeLocked()
			m.group.mu.Unlock()
			switch {
			case !mayPostpone:
				grown = 0
			case m.memory.Budget().IsNearlyFull(bytes), state == readAhead && !m.memory.HasRoom(bytes):
				return errPostponed
			}
		}
		bytes, unreserved = unreserved, 0
		return reserve(bytes)
	}
}
