package raftgroup

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kiloraft/kiloraft/shard"
)

// sleepState is a replica's way into sleep. A group without work sleeps: its replicas get no ticks, send nothing and
// allocate nothing. CockroachDB calls such a range quiesced, and TiKV calls such a region hibernated. The transcript
// testdata/sleep.txt shows groups that fall asleep.
//
// # The simple case
//
// In plain Raft a leader sends heartbeats for ever, and a follower that misses them for an election timeout campaigns.
// With a heartbeat every 300 ms, 3,000 idle groups of three replicas send 20,000 heartbeats a second, and as many
// answers.
//
// The leader cannot just stop, because heartbeats have two jobs. They keep the followers from campaigning, and they
// bring each follower up to date. The nodes take over the first job, and the leader finishes the second one before it
// sleeps.
//
// # A follower sleeps while its promise is in force
//
// Each node asks each other node for support, twice a second while it is idle and however many groups it has
// (support.go). An uninterrupted period of support is an epoch, and has a number. Say that node n2 supports n1 in epoch
// 7. With each answer to a leader on n1, a follower on n2 promises neither to campaign nor to vote for another replica
// while epoch 7 lasts (lease.go).
//
// Such a follower has no election timeout to count. It falls asleep by itself after idleTicksMin ticks without work,
// which is half a second. A heartbeat is work only if it commits an entry. If n1 dies, n2 ends the epoch and wakes its
// followers (failover.go).
//
// # A leader sleeps when heartbeats have nothing left to say
//
// After the same idle time, the leader checks that a majority has promised, that it has applied its whole log, and that
// each follower has that log. There must be no learner, no joint configuration and no transfer of leadership.
//
// That is not enough yet. n2 may have entry 12 and not know that it is committed, because the heartbeat that said so
// was lost. If n1 slept now, n2 would not apply the entry before the next write. So the leader sends one last round of
// heartbeats (sendRound, which is unrelated to a worker's round), and sleeps when every member has answered that round.
// The answer must have a promise in the present epoch. If n2 has restarted since it answered in epoch 7, its replica
// has forgotten the promise, and would campaign.
//
// The leader leaves out a member whose node does not support this one. Otherwise a dead n3 would keep the leaders of
// all its shards awake. So n1 may commit entry 13 with n2 alone and fall asleep, and has to wake when n3 returns.
//
// # What wakes a replica
//
//	a proposal, an append or a request for a vote   the replica that gets it, at once
//	a heartbeat that commits an entry               likewise
//	this node's support for n1 ends                 all groups here with a replica on n1, which may need a new leader
//	n3's support for this node returns              all groups here with a replica on n3, which may lack entries
//
// A read wakes nobody, unless it needs a ReadIndex (read.go).
//
// A change of support concerns thousands of groups, and all their elections at once would only time out. So sleepers
// wakes at most 512 groups with each tick of 100 ms, first those whose leader is on that node. It includes the groups
// that are awake, because one of them may be falling asleep just then.
//
// # Sleep never confirms a read
//
// The last heartbeats carry the number of their round as a context, which each follower echoes. That is how the leader
// tells these answers from those to earlier heartbeats. But raft uses the same field for ReadIndex. It numbers the
// reads of a term, and takes the context of any answer for the number of the last read that the follower confirms.
//
// For example, n2 answers round 3, and the answer is delayed. n2 then votes for n3, which commits a write. A read
// arrives at n1, and is number 1 of its term. If raft got the late answer now, it would find reads 1 to 3 confirmed by
// n2, and n1 would serve a stale value.
//
// So raft gets the context of an answer only if it has the 8 bytes of raft's own, and that of a round has 9
// (takeRound). An answer counts only in the term of its heartbeat, and a term has one leader, which does not outlive
// its process. So it does not matter which contexts the leaders of other releases send.
type sleepState struct {
	asleep    atomic.Bool // stored on the group's turn
	idleSince uint64      // the group's clock at the last work
	sleptAt   uint64      // the group's clock, which stands still in sleep; 0: it has never slept

	// A leader's last heartbeats: sent when everything was applied.
	round   []byte // their context; nil if there were none since the last work
	roundAt uint64 // the group's clock
	rounds  uint64 // so far

	mayShrink bool // in this turn it has fallen asleep, or got messages

	listed bool // among sleepers.awake; guarded by its lock
	waking bool // among sleepers.waking; used by its tick only
}

const (
	// idleTicksMin is the number of ticks without work before a replica sleeps.
	idleTicksMin = 5
	// wakesPerTickMax bounds the groups that are woken with one tick of the host because support has
	// ended or returned.
	wakesPerTickMax = 512
	// wakesPerTickMin is the rate while workers are behind. More elections at once would only make all of them time out.
	wakesPerTickMin = 64
	// sleeperAsksRequests is the number of requests for support between two inquiries of sleeping replicas. The
	// two leave together, and wake the other node once.
	sleeperAsksRequests = 2
)

// sleepIfIdle is called with every tick.
func (g *Group) sleepIfIdle() {
	s := &g.sleep
	if g.clock-s.idleSince < idleTicksMin || g.hasWork() {
		return
	}
	_, leads := g.raft.leads()
	switch {
	case !leads:
		if g.mayRest() {
			g.fallAsleep()
		}
	case !g.isQuiet():
		s.round = nil
	case s.round == nil || g.clock-s.roundAt > uint64(g.host.cfg.ElectionTicks):
		g.sendRound()
		g.sleepIfRoundComplete()
	}
}

// hasWork reports whether anything is under way that counts time by the group's clock.
func (g *Group) hasWork() bool {
	return len(g.proposals.pending)+len(g.proposals.waiting) > 0 || g.reads.any() || g.transfer != nil || g.joint.active ||
		g.committed.inDryRun ||
		g.incomingSnapshot.parked() || g.outgoingSnapshots.any() || g.removal.nextAllowedReplica() != 0 || g.standAt != 0 || g.isFrozen()
}

// mayRest reports whether no election depends on this replica's ticks. A replica that sleeps and may not rest any
// more wakes at the end of the turn: a leader that was deposed has to release its followers, which may sleep, too.
func (g *Group) mayRest() bool {
	_, leads := g.raft.leads()
	return leads || g.bound()
}

// isQuiet reports whether a majority supports this leader, and no member lacks anything.
func (g *Group) isQuiet() bool {
	commit := g.raft.BasicStatus().Commit
	if last, err := g.log.LastIndex(); err != nil || last != commit || g.applied.Index != commit || !g.isSupported() {
		return false
	}
	quiet := true
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		r := g.replicas.find(shard.ReplicaID(id))
		switch {
		case r == nil || r.role != role(shard.Voter):
			quiet = false
		case r.id == g.replica:
		default:
			_, supported := g.host.support.supportedBy(r.node)
			quiet = quiet && (!supported || (pr.Match == commit && pr.State == tracker.StateReplicate) || g.spares(r.id))
		}
	})
	return quiet
}

// sendRound sends the last heartbeats before sleep.
func (g *Group) sendRound() {
	s := &g.sleep
	s.rounds++
	s.round, s.roundAt = roundContext(s.rounds), g.clock
	st, held := g.raft.BasicStatus(), g.heldByAll()
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id != st.ID && g.raft.broken == nil {
			m := newMessage(messageFields{kind: raftpb.MsgHeartbeat, from: st.ID, to: id, term: st.Term,
				commit: min(pr.Match, st.Commit), rejectHint: held})
			m.Context = s.round
			g.send(m, 0)
		}
	})
}

// heardRound notes a member's answer to a round, if it is to the last one.
func (g *Group) heardRound(r *knownReplica, round []byte, epoch uint64) {
	if s := &g.sleep; s.round != nil && bytes.Equal(round, s.round) {
		r.answeredRound, r.answeredEpoch = s.roundAt, epoch
		g.sleepIfRoundComplete()
	}
}

// sleepIfRoundComplete lets this leader sleep if every member has answered.
func (g *Group) sleepIfRoundComplete() {
	for i := range g.replicas.all {
		r := &g.replicas.all[i]
		epoch, supported := g.host.support.supportedBy(r.node)
		if r.id != g.replica && r.role != 0 && supported && (r.answeredRound != g.sleep.roundAt || r.answeredEpoch != epoch) {
			return
		}
	}
	if !g.hasWork() && g.isQuiet() {
		g.fallAsleep()
	}
}

// raftContextBytes is the length of the context that raft puts into a heartbeat.
const raftContextBytes = 8

// roundContext returns the context of a group's n-th round: that number, and a byte that makes it longer than raft's.
func roundContext(n uint64) []byte {
	context := make([]byte, raftContextBytes+1)
	binary.LittleEndian.PutUint64(context, n)
	return context
}

// isRound reports whether the context of a heartbeat, or of an answer to one, is that of a round.
func isRound(context []byte) bool { return len(context) > 0 && len(context) != raftContextBytes }

// takeRound takes the context out of an answer to a round, and returns it; nil for any other message. It is called
// before raft gets the message.
func takeRound(m *raftpb.Message) (round []byte) {
	if m.GetType() == raftpb.MsgHeartbeatResp && isRound(m.Context) {
		round, m.Context = m.Context, nil
	}
	return round
}

func (g *Group) fallAsleep() {
	g.sleep.round, g.sleep.sleptAt, g.sleep.mayShrink = nil, g.clock, true
	g.sleep.asleep.Store(true)
	g.host.stats.sleeps.Add(1)
}

// shrink frees the buffers of a replica that has fallen asleep, and again after the late answers to its heartbeats.
// Reads may give it turns without waking it, and keep theirs.
func (g *Group) shrink() {
	g.sleep.mayShrink = false
	g.mailbox.shrink()
	g.proposals.waiting, g.proposals.pending = nil, nil
}

// wakeUp is called when there is work.
func (g *Group) wakeUp() {
	s := &g.sleep
	g.advanceClock()
	s.idleSince, s.round = g.clock, nil
	if s.asleep.Load() {
		if g.steadiness.steady.Load() {
			g.startClock()
		}
		s.asleep.Store(false)
		g.host.sleepers.add(g)
	}
}

// isWork reports whether a message means that the group has something to do.
func isWork(t raftpb.MessageType) bool {
	return t != raftpb.MsgHeartbeat && t != raftpb.MsgHeartbeatResp && t != raftpb.MsgAppResp
}

// sleepers knows which groups of a host are awake, and wakes the others. While it has nothing to do the host has
// no ticks: ten wake-ups per second would be most of what an idle node costs.
type sleepers struct {
	h *Host

	crowded    atomic.Bool // at the last tick (steady.go)
	journaling atomic.Bool // at the last tick, enough groups were awake for the journal (journal.go)

	mu      sync.Mutex
	awake   []*Group       // those that get ticks, and some that have fallen asleep since the last one
	nodes   []shard.NodeID // whose support for this node, or this node's for them, has changed
	ticking bool           // the next tick is under way

	// Used on the host's tickQueue only.
	waking   []*Group // are woken with the next ticks
	asking   int      // the next sleeping replica that inquires
	requests int      // for support
}

// add gives a group ticks.
func (s *sleepers) add(g *Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !g.sleep.listed {
		g.sleep.listed = true
		s.awake = append(s.awake, g)
	}
	s.resumeTicksLocked()
}

// tick puts a tick into the mailboxes of all groups that are awake.
func (s *sleepers) tick() {
	s.mu.Lock()
	kept := s.awake[:0]
	for _, g := range s.awake {
		if g.sleep.listed = !g.sleep.asleep.Load() && !g.removal.erased.Load(); g.sleep.listed {
			kept = append(kept, g)
		}
	}
	clear(s.awake[len(kept):])
	s.awake = kept
	awake := slices.Clone(kept)
	s.mu.Unlock()
	limit := s.wakeLimit()
	crowded := len(awake) > s.h.cfg.CrowdedGroups
	s.crowded.Store(crowded)
	s.journaling.Store(len(awake)*journalGroupsDivisor > s.h.cfg.CrowdedGroups)
	number := s.h.ticks.Load()
	for _, g := range awake {
		if !crowded || g.wantsTick(number) {
			g.pushTick()
		}
	}
	s.wake(limit)
}

// nextTick is called at the end of a tick. It lets the next one follow if a group is awake or about to be woken,
// or if support for a node ends soon. What comes up later resumes the ticks.
func (s *sleepers) nextTick() {
	endsSoon := s.h.support.endsSoon()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticking = false
	if endsSoon || len(s.awake)+len(s.nodes)+len(s.waking) > 0 {
		s.resumeTicksLocked()
	}
}

// resumeTicks lets the host tick again, if it has stopped. Nobody waits longer for a tick than if it had not.
func (s *sleepers) resumeTicks() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumeTicksLocked()
}

func (s *sleepers) resumeTicksLocked() {
	if !s.ticking {
		s.ticking = true
		s.h.env.AfterFunc(s.h.cfg.Tick, s.h.tickQueue, s.h.tick)
	}
}

// ticks reports whether the host ticks.
func (s *sleepers) ticks() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ticking
}

// supportChanged wakes the groups with a replica on a node: its support for this node has returned, or
// this node's support for it has ended.
func (s *sleepers) supportChanged(node shard.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.nodes, node) {
		s.nodes = append(s.nodes, node)
	}
	s.resumeTicksLocked()
}

// wake wakes up to limit of the groups that have a replica on one of s.nodes. Those whose leader
// is there come first: they may serve nobody until they have elected another one.
func (s *sleepers) wake(limit int) {
	s.mu.Lock()
	nodes := s.nodes
	s.nodes = nil
	s.mu.Unlock()
	if len(nodes) > 0 {
		var leaderless []*Group
		for _, g := range s.h.sortedGroups() {
			if !g.sleep.waking && slices.ContainsFunc(*g.replicas.nodes.Load(), func(r replicaNode) bool { return slices.Contains(nodes, r.node) }) {
				g.sleep.waking = true
				if slices.Contains(nodes, g.status.current.Load().LeaderNode) {
					leaderless = append(leaderless, g)
				} else {
					s.waking = append(s.waking, g)
				}
			}
		}
		s.waking = append(leaderless, s.waking...)
	}
	n := min(len(s.waking), limit)
	for _, g := range s.waking[:n] {
		g.sleep.waking = false
		_ = g.push(func(m *mail) { // a stopped group needs no waking
			m.wake = true
			if g.steadiness.steady.Load() {
				m.ticks = max(m.ticks, 1) // so that it stands as early as one that gets every tick
			}
		})
	}
	s.waking = s.waking[n:]
}

// wakeNow wakes as many groups as a tick would, without waiting for one. It is called on the host's tickQueue.
func (s *sleepers) wakeNow() { s.wake(s.wakeLimit()) }

func (s *sleepers) wakeLimit() int {
	backlog := 0
	for _, w := range s.h.workers {
		backlog = max(backlog, w.backlog())
	}
	return max(wakesPerTickMax-backlog, wakesPerTickMin)
}

// count returns the number of groups that sleep.
func (s *sleepers) count() (n int64) {
	for _, g := range s.h.sortedGroups() {
		if g.sleep.asleep.Load() {
			n++
		}
	}
	return n
}

// inquire is called with every request for support. With some of them it lets one sleeping replica ask all nodes
// whether it was removed: its leader may have forgotten it. Its next turn comes when all others have asked. Replicas
// that are awake inquire by themselves (removal.go).
func (s *sleepers) inquire() {
	s.requests++
	if s.requests%sleeperAsksRequests != 0 {
		return
	}
	groups := s.h.sortedGroups()
	for range groups {
		s.asking = (s.asking + 1) % len(groups)
		g := groups[s.asking]
		if !g.sleep.asleep.Load() {
			continue
		}
		for _, node := range g.nodesToAsk() {
			g.removal.ask(node)
		}
		return
	}
}
