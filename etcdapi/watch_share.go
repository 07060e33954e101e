package etcdapi

// Watches of a node with the same keys, filters and prev_kv form a group. The simple case is a group of one, whose member reads a
// watcher of its own.
//
// The second member opens the group's source: one watcher from the newest revision on. Its events are encoded once, and put into the
// queue of every attached member. A member that is behind the revision at which it attached reads its own watcher until it is
// there, and then closes it:
//
//	own watcher:  ---- position ----> attachedAt
//	queue:                            attachedAt ----> the source's closed revision
//
// The source waits for nobody. A member whose queue is full is detached and loses the queue. When its stream asks for more, it
// opens a watcher after its position, and attaches anew. If the source fails, all members do that, and each meets its own error.
// Only some members catch up at a time (watch_catch_up.go). watch_source.go opens and reads the source.
//
// A revision that the source delivers in fragments is not shared, because a member cannot change its watcher within one. All members
// are detached, and attach again above it.
//
// Invariants:
//   - A member was delivered exactly the events up to its position, and perhaps fragments of the next revision by its own watcher.
//   - The queue of an attached member has every event above attachedAt and its position, up to the source's closed revision.
//   - A queue counts in its stream's reservation, as if it were not shared. It holds at most the watch's buffer, or one delivery.
//     A delivery of several revisions exceeds the buffer only while the stream holds little. So a burst slows a stream with many
//     watches, and does not evict it.

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// burstFraction: a stream may fill this fraction of the budget with deliveries that exceed the buffers of their watches.
const burstFraction = 8

// clientWatcher is what a group needs of a *client.Watcher.
type clientWatcher interface {
	Check() error
	NextFunc(done func(client.WatchResponse, error))
	RequestProgressTo(client.Revision)
	Close()
}

// watchOpener opens a watcher whose options have a From. It does not block.
type watchOpener func(context.Context, client.WatchOptions) (clientWatcher, error)

func openerOf(c *client.Client) watchOpener {
	return func(ctx context.Context, o client.WatchOptions) (clientWatcher, error) { return c.Watch(ctx, o) }
}

// watchGroups has the groups of a node. It is safe for concurrent use. Lock order: its mu, that of a group, that of the budget.
type watchGroups struct {
	later func(time.Duration, func()) // like time.AfterFunc

	sourceBytes     atomic.Int64
	sourceIdleBytes atomic.Int64 // a part of sourceBytes
	catchUpBytes    atomic.Int64 // of the watchers that catch up without an overdraft

	mu     sync.Mutex
	groups map[watchGroupKey]*watchGroup
}

func newWatchGroups() *watchGroups {
	return &watchGroups{groups: map[watchGroupKey]*watchGroup{},
		later: func(d time.Duration, f func()) { time.AfterFunc(d, f) }}
}

type watchGroupKey struct {
	start, end                  string
	previous, noPuts, noDeletes bool
}

func (k *watchGroupKey) options(after client.Revision, bufferBytes int, meter func(int) error) client.WatchOptions {
	return client.WatchOptions{Start: []byte(k.start), End: []byte(k.end), Previous: k.previous, NoPuts: k.noPuts, NoDeletes: k.noDeletes,
		From: after + 1, BufferBytes: bufferBytes, Fragments: true, Meter: meter}
}

type watchGroup struct {
	all *watchGroups
	key watchGroupKey
	// watcherBytes is the most idle memory that one of its watchers has needed.
	watcherBytes atomic.Int64

	mu      sync.Mutex // also guards the members
	members map[*groupMember]struct{}
	source  clientWatcher   // nil: there is none
	reopens bool            // the source has failed, and another one will be tried
	closed  client.Revision // of the source, or the revision whose fragments it drops; without one, of any member
	asked   client.Revision // the source reports when it is closed up to this
	start   *startBarrier   // of the member that has begun last, of those from now
	behind  *catchUpQueue   // nil until a member has had no room to catch up
}

// memberConfig is what a watch brings to its group.
type memberConfig struct {
	ctx         context.Context // of its stream
	memory      *admission.EvictableReservation
	admit       func(bytes int) error // the client.WatchOptions.Admit of a watcher that it needs for good
	admitted    bool                  // it has had such a watcher, and only postponed it; the next one is not refused
	open        watchOpener
	bufferBytes int
	backlog     *postponedWatches // of its stream
}

// groupMember implements watcher.
type groupMember struct {
	memberConfig
	group *watchGroup

	position client.Revision
	progress client.Revision // was requested and not reported; 0: none
	own      clientWatcher   // nil: there is none
	divided  bool            // the last response of own was a fragment
	waiting  deliverFunc     // for the queue

	// See watch_catch_up.go.
	catchesUp bool          // own was opened only to reach the source
	overdraft *overdraft    // nil: it has none
	place     *list.Element // among the waiters of the group's catchUpQueue; nil: it is none

	// See watch_postpone.go.
	state     readState
	postponed bool          // its next own watcher needs a slot
	sent      chan struct{} // of its refetch; nil: it holds no slot

	attached    bool
	attachedAt  client.Revision
	queue       []eventList
	queuedBytes int
}

// join begins a watch of the events above a revision. newest is a revision that was allocated lately. The caller closes the watch.
func (all *watchGroups) join(key watchGroupKey, after, newest client.Revision, cfg memberConfig) (*groupMember, error) {
	m, source, err := all.add(key, after, newest, cfg)
	if source != nil {
		m.group.read(source)
	}
	if err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// add also returns the source if it has opened one.
func (all *watchGroups) add(key watchGroupKey, after, newest client.Revision, cfg memberConfig) (m *groupMember, source clientWatcher, err error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	g := all.groups[key]
	if g == nil {
		g = &watchGroup{all: all, key: key, members: map[*groupMember]struct{}{}}
		all.groups[key] = g
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	m = &groupMember{memberConfig: cfg, group: g, position: after}
	g.members[m] = struct{}{}
	if g.source == nil && len(g.members) > 1 {
		source = g.openSourceLocked(newest, &m.memberConfig)
	}
	if g.sharesLocked() { // it catches up when its stream asks for events
		m.admitted = false
		m.attachLocked()
		return m, source, nil
	}
	return m, source, m.openOwnLocked()
}

func (m *groupMember) next(done deliverFunc) { m.read(readAwaited, done) }

func (m *groupMember) read(state readState, done deliverFunc) {
	g := m.group
	g.mu.Lock()
	if state != readWithSlot && !m.divided {
		m.releaseSlotLocked()
	}
	if state != readWithSlot && m.postponed {
		g.mu.Unlock()
		m.backlog.add(m, done)
		return
	}
	m.state, m.postponed = state, false
	err := m.chooseLocked()
	own := m.own
	if own == nil {
		m.releaseSlotLocked()
		m.endOverdraftLocked()
	}
	switch {
	case err == errNoRoomToCatchUp:
		err = nil
		m.awaitOverdraftLocked(done)
	case err == nil && own == nil:
		m.waiting = done
		m.flushLocked()
	}
	g.mu.Unlock()
	switch {
	case err != nil:
		done(eventList{}, 0, err)
	case own != nil:
		own.NextFunc(func(res client.WatchResponse, err error) {
			if ok := m.accept(res, err); ok {
				done(eventList{events: res.Events}, res.Revision, err)
			} else {
				m.next(done)
			}
		})
	}
}

// accept moves the member past a result of its own watcher. If it reports false, it has postponed the member instead.
func (m *groupMember) accept(res client.WatchResponse, err error) (ok bool) {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	switch {
	case errors.Is(err, errPostponed):
		m.postponeLocked()
	case m.mayPostponeLocked() && !m.budgetHasRoom(0, m.roomNeeded(res)):
		m.position = max(m.position, res.Events[0].Revision-1) // the position of quiet keys may be compacted
		m.postponeLocked()
	case err != nil:
		m.endOverdraftLocked() // its stream may take long to close it
	default:
		m.shareLocked(res)
		m.advanceLocked(res.Revision)
		m.divided, m.state = res.Fragment, readAhead
		if g := m.group; g.source == nil {
			g.closed = max(g.closed, res.Revision)
		}
		m.ageOverdraftLocked()
	}
	return !m.postponed
}

// chooseLocked closes the member's own watcher if the queue has its next events, and else makes sure that there is one.
func (m *groupMember) chooseLocked() error {
	if _, isMember := m.group.members[m]; !isMember {
		return client.ErrClosed
	}
	if m.attachLocked(); m.attached && m.position >= m.attachedAt && !m.divided {
		m.closeOwnLocked()
		m.admitted = false
		return nil
	}
	if m.own != nil && m.catchesUp && !m.group.sharesLocked() && !m.divided {
		m.closeOwnLocked()
	}
	if m.own != nil {
		return nil
	}
	return m.openOwnLocked()
}

func (m *groupMember) openOwnLocked() (err error) {
	open := m.open
	if m.state == readWithSlot {
		open = m.backlog.open
	}
	options := m.group.key.options(m.position, fitBuffer(m.bufferBytes, m.memory.Budget()), m.ownMeter())
	if m.catchesUp = m.group.sharesLocked(); m.catchesUp {
		if options.IdleMeter, err = m.catchUpMeterLocked(); err != nil {
			return err
		}
	} else {
		m.endOverdraftLocked()
		if options.IdleMeter = m.memory.ReserveIdle; !m.admitted {
			options.Admit = m.admit
		}
	}
	m.group.measure(&options)
	own, err := open(m.ctx, options)
	if err != nil {
		return err
	}
	m.admitted = !m.catchesUp
	if m.own = own; m.attached {
		own.RequestProgressTo(m.attachedAt)
	}
	if m.progress != 0 {
		own.RequestProgressTo(m.progress)
	}
	return nil
}

func (m *groupMember) closeOwnLocked() {
	if m.own != nil {
		m.own.Close()
		m.own = nil
	}
	m.endOverdraftLocked()
}

// attachLocked attaches the member if there is a source. Its own watcher may have no events, so it is asked to report when it is there.
func (m *groupMember) attachLocked() {
	if m.attached || m.group.source == nil {
		return
	}
	if m.attached, m.attachedAt = true, m.group.closed; m.own != nil {
		m.own.RequestProgressTo(m.attachedAt)
	}
}

func (m *groupMember) detachLocked() {
	m.attached = false
	m.clearQueueLocked()
}

func (m *groupMember) clearQueueLocked() {
	if m.queuedBytes > 0 {
		m.memory.Release(m.queuedBytes)
	}
	clear(m.queue)
	m.queue, m.queuedBytes = m.queue[:0], 0
}

// enqueueLocked adds events to the queue, and reports whether there was room. A member that waits takes them at once, and its
// stream counts them.
func (m *groupMember) enqueueLocked(list eventList, bytes int) bool {
	if !m.hasRoomLocked(list.events, bytes) || !m.budgetHasRoom(m.queuedBytes, bytes) {
		return false
	}
	if m.waiting == nil {
		if m.memory.Reserve(bytes) != nil {
			return false
		}
		m.queuedBytes += bytes
	}
	m.queue = append(m.queue, list)
	return true
}

func (m *groupMember) hasRoomLocked(events []client.Event, bytes int) bool {
	if m.queuedBytes+bytes <= m.bufferBytes {
		return true
	}
	oneRevision := events[0].Revision == events[len(events)-1].Revision // a watcher of its own would hold it whole, too
	return len(m.queue) == 0 &&
		(oneRevision || m.memory.EventBytes()+bytes <= m.memory.Budget().EventBytesMax()/burstFraction)
}

// flushLocked delivers to a member that waits, if there are events or requested progress.
func (m *groupMember) flushLocked() {
	g, done := m.group, m.waiting
	if done == nil {
		return
	}
	list, reportsProgress := m.takeQueueLocked(), m.progress != 0 && m.progress <= g.closed
	if m.advanceLocked(g.closed); m.progress > g.asked {
		g.asked = m.progress
		g.source.RequestProgressTo(g.asked)
	}
	if len(list.events) > 0 || reportsProgress {
		m.waiting = nil
		done(list, g.closed, nil)
	}
}

// takeQueueLocked empties the queue, and returns its events above the member's position.
func (m *groupMember) takeQueueLocked() eventList {
	defer m.clearQueueLocked()
	return m.appendQueueLocked(eventList{}, m.position)
}

// appendQueueLocked appends the queue's events above a revision to an encoded list without spare capacity.
func (m *groupMember) appendQueueLocked(all eventList, after client.Revision) eventList {
	for _, l := range m.queue {
		_, l = l.cutAbove(after)
		if len(all.events) == 0 {
			all = l // it has no spare capacity, so the next append copies it
		} else {
			all = eventList{append(all.events, l.events...), append(all.encoded, l.encoded...)}
		}
	}
	return all
}

func (m *groupMember) advanceLocked(closed client.Revision) {
	if m.position = max(m.position, closed); m.progress <= closed {
		m.progress = 0
	}
}

func (m *groupMember) RequestProgressTo(r client.Revision) {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	if m.progress = max(m.progress, r); m.own != nil {
		m.own.RequestProgressTo(r)
	}
	m.flushLocked()
}

// Close ends the watch. The group and its source end with the last member.
func (m *groupMember) Close() {
	g := m.group
	g.all.mu.Lock()
	defer g.all.mu.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	m.leaveQueueLocked()
	m.closeOwnLocked()
	m.detachLocked()
	m.releaseSlotLocked()
	m.waiting = nil
	if delete(g.members, m); len(g.members) > 0 || g.all.groups[g.key] != g {
		return
	}
	if delete(g.all.groups, g.key); g.source != nil {
		g.source.Close()
	}
}
