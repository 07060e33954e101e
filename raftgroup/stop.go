package raftgroup

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// fail stops the replica for good, because its data or its log is not what it must be. What it
// had proposed may or may not take effect.
func (g *Group) fail(err error) {
	if g.stopped != nil {
		return
	}
	g.host.log.Error("a replica failed and has stopped", "shard", uint64(g.shard), "replica", uint64(g.replica),
		"error", err)
	g.stop(fmt.Errorf("%w: %w", shard.ErrStopped, err), shard.ErrStopped)
	g.machine.Stopped(g.stopped)
}

// shutDown stops the group when its host is closed. No round is running.
func (g *Group) shutDown() {
	if g.stopped == nil {
		g.stop(shard.ErrUnavailable, shard.ErrUnavailable)
	}
}

// stop ends the replica's part in its group. Its status shows reason; callers get refusal.
func (g *Group) stop(reason, refusal error) {
	g.stopped = reason
	g.mailbox.mu.Lock()
	g.mailbox.closed = refusal
	g.mailbox.mu.Unlock()
	g.wakeUp() // ticks let it inquire whether it was removed
	g.abandonAll(refusal)
	g.takeCommitted()
	g.discardMail()
	g.log.Release()
	g.chargeLog(0)
	g.publishStatus()
}

// abandonAll ends everything that earlier turns have taken from the mailbox. What may be in the
// log is undetermined. What was waiting has not been proposed.
func (g *Group) abandonAll(refusal error) {
	g.proposals.abandonAll(refusal)
	g.reads.abandon(shard.ErrUnavailable)
	if t := g.transfer; t != nil {
		g.transfer = nil
		t.done(refusal)
	}
	g.incomingSnapshot.abandonInstall()
}

// discardMail ends everything that is still in the mailbox of a stopped group.
func (g *Group) discardMail() {
	for {
		g.discard(&g.mailbox.taken)
		if g.mailbox.take(); g.mailbox.taken.empty() {
			return
		}
	}
}

func (g *Group) discard(m *mail) {
	for i := range m.messages {
		g.host.incomingBytes.Add(-m.messages[i].bytes)
	}
	refusal := shard.ErrUnavailable
	g.mailbox.mu.Lock()
	if g.mailbox.closed != nil {
		refusal = g.mailbox.closed
	}
	g.mailbox.mu.Unlock()
	for _, p := range m.proposals {
		g.host.finishProposal(p, Result{}, refusal)
	}
	for _, r := range m.requests {
		r.abandon(refusal)
	}
	if len(m.reads) > 0 {
		g.reads.handBack(append([]ReadRequest(nil), m.reads...), shard.ErrUnavailable)
	}
	if m.snapshot != nil {
		g.incomingSnapshot.discard(m.snapshot)
	}
	m.recycle()
}
