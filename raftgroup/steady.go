package raftgroup

import (
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// With thousands of busy groups each one has only a few entries in a second. Its ticks and heartbeats then cost more
// turns than its entries do. So on a crowded host, which has more than Config.CrowdedGroups groups awake, a steady
// replica does less. A leader is steady while a majority supports it, and a follower while its promise is in force:
// nobody is to be elected, so nothing depends on a single tick.
//
//   - It gets a tick only at a deadline, and counts the others by itself (steady_clock.go).
//   - A leader leaves out heartbeats while its members acknowledge new entries. Appends and their answers carry all
//     that a heartbeat does. The last commit of a burst leaves with the heartbeats before sleep, two intervals later.
//   - A leader takes no turn for an acknowledgement that cannot commit an entry. That one waits in the mailbox.
//   - A follower applies its committed entries with its tick or a heartbeat, and not after applyDelay. It falls asleep
//     with its leader.
//
// Invariant: raft gets none of the ticks that a steady follower has counted by itself. So no election begins early.
// None begins late, because whatever ends a promise or a term ends the steadiness. A leader that loses its support
// notices that with its next tick.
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
