package etcdapi

// All sources together hold at most a quarter of the budget of watches. The members of a group without a source need a
// watcher each, for which the budget may have no room. So the last of that quarter is kept for large groups, and a
// source that has failed is opened again. Until then the members count as catching up (watch_catch_up.go).

import (
	"context"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

const (
	// smallGroupMax is the most members of a group that leaves room for the sources of larger ones.
	smallGroupMax = 16
	// reopenDelay follows the failure of a source. The cause may last, and the members have to meet it.
	reopenDelay = time.Second
)

var errNoRoomToShare = errors.New("the shared watches of the node hold too much memory")

// sharesLocked reports whether the members need their own watchers only for a while.
func (g *watchGroup) sharesLocked() bool { return g.source != nil || g.reopens }

// sourceBytesMax returns the bound of all sources, and that of their idle memory, which leaves room for events.
func sourceBytesMax(budget *admission.EvictingBudget) (bytesMax, idleBytesMax int64) {
	bytesMax = int64(budget.BytesMax() / 4)
	return bytesMax, bytesMax - bytesMax/burstFraction
}

// openSourceLocked returns the new source of the events above an allocated revision, or nil if there can be none. The
// caller reads it when it has unlocked the group.
func (g *watchGroup) openSourceLocked(after client.Revision, cfg *memberConfig) clientWatcher {
	bytesMax, room := sourceBytesMax(cfg.memory.Budget())
	if len(g.members) <= smallGroupMax {
		room -= bytesMax / burstFraction
	}
	if g.all.sourceIdleBytes.Load()+g.watcherBytes.Load() > room {
		return nil
	}
	options := g.all.sourceOptions(g.key, after, cfg.memory.Budget())
	g.measure(&options)
	source, err := cfg.open(context.Background(), options)
	if err != nil { // each member reads its own watcher, and meets its own error
		return nil
	}
	g.source, g.reopens, g.closed, g.asked = source, false, after, 0
	for m := range g.members { //order-free: members are independent
		if m.place == nil {
			m.attachLocked()
		}
	}
	return source
}

func (all *watchGroups) sourceOptions(
	key watchGroupKey, after client.Revision, budget *admission.EvictingBudget,
) client.WatchOptions {
	bytesMax, idleBytesMax := sourceBytesMax(budget)
	o := key.options(after, watchBufferBytesMax, func(bytes int) error {
		if all.sourceBytes.Add(int64(bytes)) > bytesMax && bytes > 0 {
			return errNoRoomToShare
		}
		return nil
	})
	o.IdleMeter = func(bytes int) error {
		all.sourceBytes.Add(int64(bytes))
		if all.sourceIdleBytes.Add(int64(bytes)) > idleBytesMax && bytes > 0 {
			return errNoRoomToShare
		}
		return nil
	}
	return o
}

// measure makes the watcher of some options keep watcherBytes up to date.
func (g *watchGroup) measure(o *client.WatchOptions) {
	var held int64
	measured := func(meter func(int) error) func(int) error {
		return func(bytes int) error {
			held += int64(bytes)
			for most := g.watcherBytes.Load(); held > most && !g.watcherBytes.CompareAndSwap(most, held); {
				most = g.watcherBytes.Load()
			}
			return meter(bytes)
		}
	}
	if o.IdleMeter = measured(o.IdleMeter); o.Admit != nil {
		o.Admit = measured(o.Admit)
	}
}

func (g *watchGroup) loseSourceLocked() {
	if g.source, g.reopens = nil, len(g.members) > 0; g.reopens {
		g.all.later(reopenDelay, g.reopen)
	}
}

// reopen replaces a source that has failed. If it cannot, each member needs a watcher for good, and may be refused.
func (g *watchGroup) reopen() {
	var source clientWatcher
	g.mu.Lock()
	if g.reopens {
		for m := range g.members { //order-free: any will do
			source = g.openSourceLocked(g.closed, &m.memberConfig)
			break
		}
		g.reopens = false
		for m := range g.members { //order-free: members are independent
			if source == nil && m.own != nil && m.catchesUp {
				m.own.RequestProgressTo(g.closed) // it is replaced after its next delivery
			}
		}
	}
	g.mu.Unlock()
	if source != nil {
		g.read(source)
	}
}

// read distributes what a source delivers, until it ends.
func (g *watchGroup) read(source clientWatcher) {
	source.NextFunc(func(res client.WatchResponse, err error) {
		if err != nil {
			g.detachAll(g.loseSourceLocked)
			return
		}
		g.take(res)
		g.read(source)
	})
}

// take distributes the whole revisions of the source's response. Only the source changes g.closed
// while it lasts.
func (g *watchGroup) take(res client.WatchResponse) {
	_, fresh := eventList{events: res.Events}.cutAbove(g.closed)
	whole, fragment := fresh.cutAbove(res.Revision)
	g.distribute(encodeEvents(whole.events), res.Revision)
	if len(fragment.events) > 0 {
		g.detachAll(func() { g.closed = res.Revision + 1 })
	}
}

func (g *watchGroup) distribute(list eventList, closed client.Revision) {
	bytes, detached := sizeOfEvents(list.events), detachedMembers{}
	g.mu.Lock()
	g.closed = max(g.closed, closed)
	for m := range g.members { //order-free: members are independent
		if m.attached && bytes > 0 && !m.enqueueLocked(list, bytes) {
			if m.waiting != nil { // the position of quiet keys may be compacted
				m.position = max(m.position, list.events[0].Revision-1)
			}
			if m.own == nil && !m.memory.IsModest(m.queuedBytes, bytes) {
				m.postponeLocked()
			}
			detached.addLocked(m)
		}
		m.flushLocked()
	}
	g.mu.Unlock()
	detached.resume()
}

// detachAll changes the group and detaches its members, under one lock.
func (g *watchGroup) detachAll(change func()) {
	detached := detachedMembers{}
	g.mu.Lock()
	change()
	for m := range g.members { //order-free: members are independent
		detached.addLocked(m)
	}
	g.mu.Unlock()
	detached.resume()
}

// detachedMembers has the callbacks of members that were detached while they waited for their queues.
type detachedMembers map[*groupMember]deliverFunc

// addLocked detaches a member.
func (d detachedMembers) addLocked(m *groupMember) {
	if m.detachLocked(); m.waiting != nil {
		d[m], m.waiting = m.waiting, nil
	}
}

// resume lets the members wait for their own watchers. The group is not locked.
func (d detachedMembers) resume() {
	for m, done := range d { //order-free: members are independent
		m.next(done)
	}
}
