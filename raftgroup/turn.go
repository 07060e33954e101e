package raftgroup

import "github.com/kiloraft/kiloraft/shard"

// turn processes the group's mail and takes at most one Ready. The order matters. Responses
// from this replica's storage are the oldest mail, so they are first. Messages are stepped
// before ticks, so a heartbeat that waits prevents an election.
func (g *Group) turn(r *round) {
	g.unsettle()
	if g.stopped != nil {
		g.turnStopped()
		return
	}
	if g.incomingSnapshot.parked() {
		// The mailbox reports the end of the installation. What the turn that parked the group
		// left in mailbox.taken is processed after it.
		i := g.mailbox.takeIngested()
		if i == nil {
			return
		}
		if g.incomingSnapshot.finishIngest(i); g.stopped != nil {
			return
		}
	}
	if nextAllowed := g.removal.nextAllowedReplica(); nextAllowed != 0 {
		g.removal.erase(nextAllowed)
		return
	}
	if written, campaign := g.mailbox.takeSplitState(); written {
		if g.loadSplitState(campaign); g.stopped != nil {
			return
		}
	}
	m := &g.mailbox.taken
	if m.empty() {
		g.mailbox.take()
	}
	g.advanceClock()
	if m.wake {
		g.unsteady()
	}
	if m.wake || len(m.proposals) > 0 || m.snapshot != nil {
		g.wakeUp()
	}
	g.stepStorageResponses(m)
	if s := m.snapshot; s != nil {
		// raft forgets what follows the snapshot's entry when it accepts the snapshot. So the
		// snapshot gets a Ready of its own, and the other mail waits for the next turn.
		m.snapshot = nil
		g.incomingSnapshot.step(s)
		g.takeReady(r)
		g.incomingSnapshot.discardUnaccepted()
		return
	}
	g.repeatTakeOver()
	g.sleep.mayShrink = len(m.messages) > 0
	g.stepMessages(m)
	if m.wake {
		g.replaceSuspectedLeader()
	}
	g.standIfFirst()
	g.noteHeartbeats(m.messages)
	for _, q := range m.requests {
		q.run()
	}
	g.commitAwaited()
	g.proposals.accept(m.proposals)
	g.proposals.propose(r)
	g.reads.accept(m.reads)
	g.stepTicks(m.ticks)
	if m.wake {
		g.abortTransferBetweenTicks()
	}
	g.reads.requestIndex()
	m.recycle()
	g.takeReady(r)
	g.truncateLongLog(r)
}

// turnStopped is the turn of a replica that has stopped. It sends no messages that a member
// could answer with a notice of its removal, so it has to inquire.
func (g *Group) turnStopped() {
	g.steadiness.steady.Store(false)
	if nextAllowed := g.removal.nextAllowedReplica(); nextAllowed != 0 {
		g.removal.erase(nextAllowed)
	} else if !g.removal.erased.Load() {
		g.clock += uint64(g.mailbox.takeTicks())
		g.removal.inquire()
		g.releaseIfLeaderless()
	}
	g.discardMail()
}

func (g *Group) stepStorageResponses(m *mail) {
	for i := range m.storageResponses {
		// The log of an earlier RawNode is not this one's.
		if m.storageResponses[i].instance == g.raft.instance {
			_ = g.raft.Step(m.storageResponses[i].msg)
		}
	}
	m.storageResponses = recycled(m.storageResponses)
}

func (g *Group) stepMessages(mail *mail) {
	if len(mail.messages) == 0 {
		return
	}
	bytes := int64(0)
	for i := range mail.messages {
		m := &mail.messages[i]
		if m.released != 0 {
			g.released(shard.ReplicaID(m.msg.GetFrom()), m.released)
			continue
		}
		bytes += m.bytes
		if !g.heardFrom(shard.ReplicaID(m.msg.GetFrom()), m.node) {
			continue
		}
		if g.hasForgotten(m) {
			continue
		}
		g.removal.heardLeader(m.msg)
		if g.awaitsSplit(m) {
			continue
		}
		if isWork(m.msg.GetType()) {
			g.wakeUp()
		}
		if !g.mayAnswer(m.msg) {
			continue
		}
		round := takeRound(m.msg)
		if !g.ignores(m.msg) {
			_ = g.raft.Step(m.msg) // an error means that the sender is not a member here
		}
		g.promiseTo(m.msg, m.node, m.epoch)
		g.heardPromise(m.msg, m.promised, round)
		g.learnCommitted(m.msg)
		g.learnHeld(m.msg)
		g.keepTakeOver(m.msg)
	}
	g.host.incomingBytes.Add(-bytes)
}

func (g *Group) stepTicks(ticks int) {
	if !g.tickIsDue(ticks) {
		return
	}
	g.host.stats.ticks.Add(1)
	if g.updateSteadiness() {
		g.stepSteadyTick()
		return
	}
	for range ticks {
		g.clock++
		if _, leads := g.raft.leads(); leads {
			g.standAt = 0 // it was elected before its turn
			g.tickLeader()
			g.noteLags()
			g.stepDownIfUnsupported()
		} else {
			g.tickFollower()
		}
	}
	g.afterTicks()
}

// afterTicks does what depends on the group's clock.
func (g *Group) afterTicks() {
	g.countElection()
	g.reads.expire()
	g.proposals.expire()
	g.abortStalledTransfer()
	g.expireTransfer()
	g.raft.updateProbing()
	g.leaveJoint()
	g.outgoingSnapshots.tick()
	g.removal.inquire()
	g.sleepIfIdle()
}

// finishTurn reports everything that changed in the turn. The apply batch is visible.
func (g *Group) finishTurn() {
	if g.stopIfBroken() {
		return
	}
	g.publishLeadership()
	g.reads.deliver()
	g.finishTransfer()
	g.finishSteadyTurn()
	if g.sleep.asleep.Load() && (g.hasWork() || !g.mayRest()) {
		g.wakeUp()
	}
	if g.sleep.asleep.Load() && g.sleep.mayShrink {
		g.shrink()
	}
	g.publishStatus()
	g.settle()
}

// release ends the turn, or puts the group at the end of the run queue if it has more to do.
func (g *Group) release() {
	if g.incomingSnapshot.parked() {
		return // it stays marked as queued, so only the end of the ingest wakes it
	}
	more := !g.mailbox.taken.empty() || (g.committed.urgent && !g.committed.inDryRun)
	if g.stopped == nil && (more || g.raft.HasReady() || g.proposals.canPropose() || g.takeOverIsDue()) {
		g.worker.enqueue(g)
		return
	}
	if !g.mailbox.release(g.removal.atRest(), g.idleAcknowledgements()) {
		g.worker.enqueue(g)
	}
}
