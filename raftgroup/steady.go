package raftgroup

import (
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// steadiness lets a replica that is awake do without most ticks and heartbeats.
//
// # The simple case
//
// A replica that is awake gets a tick every 100 ms, and a leader sends heartbeats with every third one. Sleep ends that
// for idle groups (sleep.go). But 3,000 groups that each append three entries a second never sleep, and their 30,000
// ticks a second cost more turns than their entries do.
//
// So on a crowded host, which has more than Config.CrowdedGroups groups awake, a steady replica does less. A leader is
// steady while a majority supports it, and a follower while its promise is in force. Nobody is to be elected then, so
// nothing depends on a single tick.
//
//   - It gets a tick only at a deadline, and counts the others by itself.
//   - A leader leaves out heartbeats while its members acknowledge new entries. Appends and their answers carry all
//     that a heartbeat does. The last commit of a burst leaves with the heartbeats before sleep, two intervals later.
//   - A leader takes no turn for an acknowledgement that cannot commit an entry. With three voters, the first one of
//     entry 12 waits in the mailbox, and the second one gives the group a turn.
//   - A follower applies its committed entries with its tick or a heartbeat, and not after applyDelay. It falls asleep
//     with its leader.
//
// # Counting time without ticks
//
// A steady replica advances its clock from the host's whenever it has a turn, and leaves a deadline for its next tick.
// In intervals of heartbeats, which are 300 ms:
//
//	a leader that has all acknowledgements   two after its last entry, to announce the commit and fall asleep
//	any other leader                         one after its last tick, to repeat what was lost
//	a follower                               one to four after its last tick (applyInterval), to apply entries
//
// A leader also does the work of a tick on any turn that is an interval after the last such work. So a busy leader
// takes no turn for ticks, and still checks its lease and its followers.
//
// Invariants:
//
//   - The clock is advanced before a turn reads it. So timeouts last as long as with every tick.
//   - The clock stops at the deadline until the replica has had a turn. If the deadline is 3 ticks away and the worker
//     stalls for 50, the clock advances by 3. So the leader does not take its own stall for the silence of its members.
//   - raft gets none of the ticks that a steady follower has counted by itself. So no election begins early. None
//     begins late, because whatever ends a promise or a term ends the steadiness. A leader that loses its support
//     notices that with its next tick.
//
// Safety does not depend on any of this: leases are measured by the node's clock, and not in ticks.
type steadiness struct {
	steady atomic.Bool // stored on the group's turn
	held   uint64      // heldByAll at a steady leader's last tick
	steadyClock
}

// updateSteadiness is called before ticks are stepped. It reports whether the replica was steady, and still is.
func (g *Group) updateSteadiness() bool {
	// Everything waits for the meta shard.
	steady := g.host.sleepers.crowded.Load() && g.shard != shard.MetaID && !g.joint.active
	if _, leads := g.raft.leads(); leads {
		steady = steady && g.isSupported() && !g.host.support.resigned.Load()
	} else {
		steady = steady && g.bound() && !g.hasWork()
	}
	if !g.steadiness.steady.Swap(steady) {
		if steady {
			g.startClock()
		}
		return false
	}
	g.stopWaiting()
	return steady
}

// unsteady gives the replica every tick again.
func (g *Group) unsteady() {
	if g.steadiness.steady.Swap(false) {
		g.stopWaiting()
	}
}

// idleAcknowledgements returns how many acknowledgements may wait in the mailbox after this turn, because raft would do
// nothing about them but note them. They wait until the next tick at most.
func (g *Group) idleAcknowledgements() int {
	steady := g.steadiness.steady.Load() && g.leadership.Leading
	if !steady || g.sleep.asleep.Load() || g.transfer != nil || g.joint.active {
		return 0
	}
	commit := g.raft.BasicStatus().Commit
	last, _ := g.log.LastIndex() // it never fails
	voters, ahead, allSent := 0, 0, true
	g.raft.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if kind == raft.ProgressTypePeer {
			voters++
			if pr.Match > commit {
				ahead++
			}
		}
		// raft does not advance Next of the leader itself before its acknowledgement.
		allSent = allSent && pr.State == tracker.StateReplicate && (pr.Next > last || id == uint64(g.replica))
	})
	switch {
	case !allSent:
		return 0
	case commit == last:
		return voters
	}
	return max(voters/2-ahead, 0)
}

func isAcknowledgement(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgAppResp && !m.GetReject()
}

// stepSteadyTick does the work of all ticks since the last one.
func (g *Group) stepSteadyTick() {
	s := &g.steadiness
	s.tickedAt, s.mustApply = g.clock, true
	if _, leads := g.raft.leads(); !leads {
		g.afterTicks()
		g.scheduleFollower()
		return
	}
	g.noteLags()
	g.afterTicks()
	g.terms.unsupported = 0
	before := s.held
	s.held = g.heldByAll()
	last, _ := g.log.LastIndex() // it never fails
	replicating := g.clock < s.burstEnds && (s.held > before || s.held == last)
	if replicating || g.sleep.roundAt == g.clock { // the last heartbeats before sleep have just left
		return
	}
	for range g.host.cfg.HeartbeatTicks {
		g.tickLeader()
	}
}

// steadyClock is the deadlines of a steady replica, and the ticks that it has counted by itself.
type steadyClock struct {
	// The host reads these fields. They are stored on the group's turn.
	due       atomic.Uint64 // a tick of the host
	owed      atomic.Uint64 // the members that lack a leader's last entry, by memberBit
	overdueAt atomic.Uint64 // replaces due unless their acknowledgements wait in the mailbox

	counted       uint64 // the host's tick up to which the group's clock is advanced
	tickedAt      uint64 // the group's clock at the last tick, or at the end of sleep
	last, applied uint64 // a leader's indexes after its last turn
	burstEnds     uint64 // the group's clock up to which a next entry may announce the last commit

	mustApply bool // in this turn no committed entry waits
	maySleep  bool // in this turn a follower has got the last heartbeat before sleep
}

const (
	// burstIntervals is the number of intervals of heartbeats for which a steady leader waits for a next entry.
	burstIntervals = 2
	// The time for which steady followers let entries wait doubles with each groupsPerDoubling groups of the host. It
	// stays below the age that stale reads allow such a node. Otherwise each busy shard would have to be closed.
	groupsPerDoubling = 500
	doublingsMax      = 2
)

// applyInterval returns the number of the host's ticks between two ticks of a steady follower.
func (h *Host) applyInterval() uint64 {
	h.mu.RLock()
	doublings := min(len(h.groups)/groupsPerDoubling, doublingsMax)
	h.mu.RUnlock()
	if h.cfg.CrowdedGroups < 0 {
		doublings = doublingsMax
	}
	return uint64(h.cfg.HeartbeatTicks) << doublings
}

// wantsTick reports whether the group gets the tick with a number from a crowded host.
func (g *Group) wantsTick(number uint64) bool {
	s := &g.steadiness
	if !s.steady.Load() || number >= s.due.Load() {
		return true
	}
	owed := s.owed.Load()
	return owed != 0 && number >= s.overdueAt.Load() && owed&^g.mailbox.acknowledgers(g.appended.Load()) != 0
}

// memberBit is a replica's bit in a set. If two share one, an append may be repeated an interval later.
func memberBit(id uint64) uint64 { return 1 << (id % 64) }

// acknowledgers returns the set of members whose acknowledgement of an index waits in the mailbox.
func (b *mailbox) acknowledgers(index uint64) (members uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	add := func(m *raftpb.Message) {
		if isAcknowledgement(m) && m.GetIndex() >= index {
			members |= memberBit(m.GetFrom())
		}
	}
	for i := range b.messages {
		add(b.messages[i].msg)
	}
	for i := range b.storageResponses {
		add(b.storageResponses[i].msg)
	}
	return members
}

// startClock is called when a replica becomes steady, and when a steady one wakes.
func (g *Group) startClock() {
	s := &g.steadiness
	s.counted, s.tickedAt = g.host.ticks.Load(), g.clock
	s.owed.Store(0)
	s.due.Store(s.counted + g.host.applyInterval())
}

// advanceClock adds the ticks that a steady replica has not got.
func (g *Group) advanceClock() {
	s := &g.steadiness
	if !s.steady.Load() || g.sleep.asleep.Load() {
		return
	}
	now, due := g.host.ticks.Load(), s.due.Load()
	passed := min(now, due) - min(s.counted, due)
	s.counted = now
	g.clock += passed
	g.status.computedAt += passed // only a tick publishes the status
}

// tickIsDue reports whether this turn does the work of a tick. ticks is their number in its mail.
func (g *Group) tickIsDue(ticks int) bool {
	s := &g.steadiness
	switch {
	case !s.steady.Load():
		return ticks > 0
	case g.sleep.asleep.Load():
		return false
	case s.counted >= s.due.Load() || (ticks > 0 && !g.host.sleepers.crowded.Load()):
		return true
	}
	return g.leadership.Leading && g.clock-s.tickedAt >= uint64(g.host.cfg.HeartbeatTicks)
}

// scheduleFollower sets the deadline after a tick. Followers that have woken together take their ticks at different
// times from then on.
func (g *Group) scheduleFollower() {
	s, interval := &g.steadiness, g.host.applyInterval()
	s.due.Store(s.counted + interval - (s.counted+uint64(g.shard))%interval)
}

// scheduleLeader sets the deadlines after a turn.
func (g *Group) scheduleLeader() {
	s, interval := &g.steadiness, uint64(g.host.cfg.HeartbeatTicks)
	last, _ := g.log.LastIndex() // it never fails
	if s.last != last || s.applied != g.applied.Index {
		s.last, s.applied = last, g.applied.Index
		s.burstEnds = g.clock + burstIntervals*interval
	}
	owed := uint64(0)
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if pr.Match < last {
			owed |= memberBit(id)
		}
	})
	due := s.counted + interval - min(g.clock-s.tickedAt, interval)
	s.overdueAt.Store(due)
	s.owed.Store(owed)
	if g.clock < s.burstEnds {
		due = s.counted + s.burstEnds - g.clock
	}
	s.due.Store(due)
}

// noteHeartbeats is called with the messages of a turn. A heartbeat tells a steady follower that no entry has followed,
// so there is nothing to wait for.
func (g *Group) noteHeartbeats(messages []incomingMessage) {
	s := &g.steadiness
	if !s.steady.Load() {
		return
	}
	for i := range messages {
		if m := messages[i].msg; m.GetType() == raftpb.MsgHeartbeat {
			s.mustApply, s.maySleep = true, s.maySleep || isRound(m.Context)
		}
	}
}

// finishSteadyTurn is called when the turn's entries are applied.
func (g *Group) finishSteadyTurn() {
	s := &g.steadiness
	g.status.stale = g.status.stale || s.mustApply
	switch {
	case !s.steady.Load() || g.sleep.asleep.Load() || g.stopped != nil:
	case g.leadership.Leading:
		g.scheduleLeader()
	case s.maySleep && !g.hasWork() && g.bound():
		if last, _ := g.log.LastIndex(); last == g.applied.Index {
			g.fallAsleep()
		}
	}
	s.mustApply, s.maySleep = false, false
}
