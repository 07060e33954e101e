package etcdapi

// A member that is behind its group's source needs a watcher of its own, which takes memory for each shard. After a
// restart all members are behind at once, and their watchers would take many times what the group does. So these
// watchers count as events, which can wait, and refuse no watch. Together they get 1/catchUpFraction of the budget.
//
// Without room one member of a group overdraws, so that no group waits for another. The others wait in the group's
// queue, where they are detached and hold nothing. Most of them never need a watcher: what any member reads is also
// delivered to the waiters whose positions it covers.
//
// Invariants:
//   - While a group has waiters, one of its members has an overdraft.
//   - A group has one overdraft, and a few more for members that have waited for a slot (watch_postpone.go).
//   - While others wait, an overdraft ends overdraftTime after its first delivery, or with the next one. So a client
//     that does not read holds up nobody for longer.

import (
	"container/list"
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

const (
	catchUpFraction = 16
	// overdraftTime lasts for many deliveries, because a new watcher may have to scan all its keys.
	overdraftTime = time.Second
)

// errNoRoomToCatchUp makes a member wait for an overdraft. No client gets it.
var errNoRoomToCatchUp = errors.New("the node has no room for another watch to catch up at the moment")

// catchUpQueue has the members of a group that had no room to catch up. The group's lock guards it.
type catchUpQueue struct {
	overdrawn []*groupMember
	waiters   list.List // of catchUpWaiter, the oldest first
}

type catchUpWaiter struct {
	*groupMember
	done deliverFunc
}

// overdraft lets a member catch up without room.
type overdraft struct{ delivered, expired bool }

func (m *groupMember) hasRoomToCatchUp(bytes int) bool {
	budget := m.memory.Budget()
	return int(m.group.all.catchUpBytes.Load())+bytes <= budget.BytesMax()/catchUpFraction && !budget.IsNearlyFull(bytes)
}

// catchUpMeterLocked returns the client.WatchOptions.IdleMeter of the member's next watcher, or errNoRoomToCatchUp.
func (m *groupMember) catchUpMeterLocked() (func(bytes int) error, error) {
	g := m.group
	if m.overdraft != nil {
		return m.memory.ReserveTransient, nil
	}
	if expected := int(g.watcherBytes.Load()); m.hasRoomToCatchUp(expected) {
		return m.roomMeter(expected), nil
	}
	if g.behind == nil {
		g.behind = new(catchUpQueue)
	}
	// What is read with a slot must be delivered, or a group without room for events would make no progress.
	if n := len(g.behind.overdrawn); n > 0 && (m.state != readWithSlot || n > admission.RefetchSlotsMax) {
		return nil, errNoRoomToCatchUp
	}
	m.overdrawLocked()
	return m.memory.ReserveTransient, nil
}

// roomMeter counts the expected size from its first call on, which is under the group's lock. It postpones a watcher
// that turns out to be larger and has no room.
func (m *groupMember) roomMeter(expected int) func(bytes int) error {
	held, counted := 0, 0
	return func(bytes int) error {
		growth := -counted
		if held += bytes; held > 0 {
			growth += max(held, expected)
		}
		if growth > 0 && counted > 0 && !m.hasRoomToCatchUp(growth) {
			m.group.mu.Lock()
			mayPostpone := m.mayPostponeLocked()
			m.group.mu.Unlock()
			if mayPostpone {
				return errPostponed
			}
		}
		counted += growth
		m.group.all.catchUpBytes.Add(int64(growth))
		return m.memory.ReserveTransient(growth)
	}
}

func (m *groupMember) overdrawLocked() {
	q := m.group.behind
	m.overdraft, q.overdrawn = new(overdraft), append(q.overdrawn, m)
}

// endOverdraftLocked ends the member's overdraft, if it has one. The group's last one passes to the oldest waiter.
func (m *groupMember) endOverdraftLocked() {
	if m.overdraft == nil {
		return
	}
	q := m.group.behind
	m.overdraft = nil
	q.overdrawn = slices.DeleteFunc(q.overdrawn, func(other *groupMember) bool { return other == m })
	if len(q.overdrawn) == 0 && q.waiters.Len() > 0 {
		oldest := q.waiters.Front().Value.(catchUpWaiter)
		oldest.leaveQueueLocked()
		oldest.overdrawLocked()
		oldest.postponed = false // its stream's backlog may wait for a client that does not read
		m.group.all.later(0, func() { oldest.next(oldest.done) })
	}
}

// ageOverdraftLocked is called after each delivery of the member's own watcher.
func (m *groupMember) ageOverdraftLocked() {
	g, o := m.group, m.overdraft
	switch {
	case o == nil:
	case o.delivered:
		g.behind.reclaimLocked()
	default:
		o.delivered = true
		g.all.later(overdraftTime, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			o.expired = true
			g.behind.reclaimLocked()
		})
	}
}

// reclaimLocked ends the expired overdrafts whose watchers nobody waits for, if there are waiters.
func (q *catchUpQueue) reclaimLocked() {
	for _, m := range slices.Clone(q.overdrawn) {
		switch {
		case q.waiters.Len() == 0 || !m.overdraft.expired || m.state != readAhead:
		case m.divided: // it cannot change its watcher within a revision
			m.endOverdraftLocked()
		default:
			m.closeOwnLocked()
		}
	}
}

func (m *groupMember) awaitOverdraftLocked(done deliverFunc) {
	q := m.group.behind
	m.detachLocked()
	m.place = q.waiters.PushBack(catchUpWaiter{m, done})
	q.reclaimLocked()
}

func (m *groupMember) leaveQueueLocked() {
	if m.place != nil {
		m.group.behind.waiters.Remove(m.place)
		m.place = nil
	}
}

// shareLocked delivers a response of the member's own watcher to the waiters that it covers, while there is room for
// events. The member's position is still the one before the response.
func (m *groupMember) shareLocked(res client.WatchResponse) {
	g := m.group
	if g.behind == nil || g.behind.waiters.Len() == 0 {
		return
	}
	after := m.position
	if m.divided { // the response lacks the beginning of the next revision
		after++
	}
	whole, _ := eventList{events: res.Events}.cutAbove(res.Revision)
	shared, closed := encodeEvents(whole.events), res.Revision
	// With the member's queue the waiters reach the source. Without it they would stay behind one that moves on.
	if m.attached && closed >= m.attachedAt && closed <= g.closed {
		shared, closed = m.appendQueueLocked(shared, closed), g.closed
	}
	for place := g.behind.waiters.Front(); place != nil; {
		w := place.Value.(catchUpWaiter)
		if place = place.Next(); w.position < after || w.position >= closed {
			continue
		}
		_, events := shared.cutAbove(w.position)
		if bytes := sizeOfEvents(events.events); bytes > 0 && !w.memory.HasRoom(bytes) {
			return
		}
		w.leaveQueueLocked()
		w.advanceLocked(closed)
		if closed >= g.closed {
			w.attachLocked()
		}
		w.done(events, closed, nil)
	}
}
