package raftgroup

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica is erased when there is evidence that it was removed from its shard. The evidence
// must stay true forever, because nothing brings the data back, except after a recovery or a quarantine
// (set_aside.go). Replica IDs are given in ascending order and never twice, so there are two kinds of
// it, besides the end of the whole shard by a recovery (Host.GiveUp) or a merge (merge.go):
//
//   - An applied descriptor does not list the replica, and its next replica ID is higher. No
//     later descriptor will list it (shard.Descriptor.WasRemoved). The replica finds this in its
//     own state, or a member tells it.
//   - A message to a higher replica ID of the shard arrives on this node. The shard gives a node
//     another replica only when the earlier one was removed.
//
// The leader that applies a removal sends the replica a notice. If the notice is lost, a member
// that gets any message from the replica answers with another one. A learner without a leader
// sends no messages, so it inquires (inquiry.go).
//
// In place of its records, log and data it leaves a replica tombstone. Without that a delayed
// message would create the replica again, with an empty log and no memory of its votes.

// ErrRemoved means that the replica was removed from its shard, and that this is final.
var ErrRemoved = errors.New("the replica was removed from its shard")

// removal is what a group knows of removed replicas, its own among them. Its own evidence is in
// the mailbox (mailbox.nextAllowedReplica), because it wakes the group.
type removal struct {
	g *Group
	// descriptor has the next replica ID and the members of the applied descriptor, and nothing
	// else. It is nil for a replica without a state. A stored one is never modified.
	descriptor atomic.Pointer[shard.Descriptor]
	noticeTick atomic.Uint64 // the host's tick of the last notice, plus one
	erased     atomic.Bool   // this replica is being erased, or was
	// copying: a copy of the store was asked for, because a recovery has removed this replica.
	// copied: it is complete.
	copying, copied atomic.Bool
	inquiry         inquiry
	frozen          bool // as of the last tick; used on the turn only
	pinned          bool // the last attempt to erase the replica found it pinned; used on the turn only
	quarantined     bool // likewise, in quarantine and without a copy
}

// wasRemoved reports whether d, which may be nil, proves that a replica was removed.
func wasRemoved(d *shard.Descriptor, id shard.ReplicaID) bool { return d != nil && d.WasRemoved(id) }

// nextAllowedOn returns the lowest ID that may follow a removed replica on its node. The shard may
// have given the node another replica already, which the replica tombstone must not forbid.
func nextAllowedOn(d *shard.Descriptor, node shard.NodeID) shard.ReplicaID {
	if m, found := d.ReplicaOn(node); found {
		return m.ID
	}
	return d.NextReplica
}

// publishDescriptor makes known what the applied descriptor proves, also of this replica.
func (r *removal) publishDescriptor() *shard.Descriptor {
	applied := r.g.machine.Descriptor()
	if applied == nil {
		return nil
	}
	d := &shard.Descriptor{NextReplica: applied.NextReplica, Replicas: slices.Clone(applied.Replicas)}
	r.descriptor.Store(d)
	if d.WasRemoved(r.g.replica) { // this is the group's turn: its end looks for nextAllowedReplica
		b := &r.g.mailbox
		b.mu.Lock()
		b.nextAllowedReplica.Store(max(uint64(nextAllowedOn(d, r.g.host.cfg.Node)), b.nextAllowedReplica.Load()))
		b.mu.Unlock()
	}
	return d
}

// noticesPerTickMax bounds the notices that a host sends in one tick. A group sends one. A
// replica that gets none inquires again.
const noticesPerTickMax = 256

// notifyIfRemoved reports whether a replica was removed, and if so sends it a notice. It is safe
// for concurrent use.
func (r *removal) notifyIfRemoved(id shard.ReplicaID, node shard.NodeID) bool {
	d, h := r.descriptor.Load(), r.g.host
	if !wasRemoved(d, id) {
		return false
	}
	if tick := h.ticks.Load() + 1; r.noticeTick.Swap(tick) != tick && h.noticesInTick.Add(1) <= noticesPerTickMax {
		r.notify(id, node, nextAllowedOn(d, node))
	}
	h.sleepers.resumeTicks() // the next tick allows more
	return true
}

// notifyMembers sends notices to members whose removal was just applied, if this replica leads.
func (r *removal) notifyMembers(members []Member) {
	if _, leads := r.g.raft.leads(); !leads {
		return
	}
	for _, m := range members {
		if d := r.descriptor.Load(); wasRemoved(d, m.ID) {
			r.notify(m.ID, m.Node, nextAllowedOn(d, m.Node))
		}
	}
}

func (r *removal) notify(id shard.ReplicaID, node shard.NodeID, nextAllowed shard.ReplicaID) {
	r.g.host.notifyRemoved(r.g.shard, shard.Replica{ID: id, Node: node}, nextAllowed)
}

func (h *Host) notifyRemoved(id shard.ID, r shard.Replica, nextAllowed shard.ReplicaID) {
	h.stats.removalNotices.Add(1)
	h.transport.Send(r.Node, removalBytesMax, func(frame []byte) []byte {
		return appendRemovalNotice(frame, id, r.ID, nextAllowed)
	})
}

// noneAllowed is the next allowed replica ID of a shard that gets no replica ever again.
const noneAllowed shard.ReplicaID = positionMax - 1

// GiveUp removes a replica, on this node or another one, because a recovery has given up its whole
// shard. The caller has proof of that (shard.Descriptor.GaveUp). The replica's store is set aside first.
// The message to another node may be lost; the caller repeats it as long as the node reports the
// replica. GiveUp is safe for concurrent use.
func (h *Host) GiveUp(id shard.ID, r shard.Replica) { h.remove(id, r, noneAllowed) }

// remove passes evidence of its removal to a replica on this node or another one.
func (h *Host) remove(id shard.ID, r shard.Replica, nextAllowed shard.ReplicaID) {
	if r.Node != h.cfg.Node {
		h.notifyRemoved(id, r, nextAllowed)
	} else if g, found := h.Group(id); found && g.replica == r.ID {
		g.removal.learn(nextAllowed)
	}
}

// notifyIfShardEnded answers the inquiry of a replica whose shard has none here. Only two kinds of tombstones say anything about
// other nodes: that of a shard which was given up, and a merged one.
func (h *Host) notifyIfShardEnded(id shard.ID, r shard.Replica) {
	t, _, err := h.engine.Tombstone(id)
	if err == nil && (t.NextReplica == noneAllowed || t.Merged && r.ID < t.NextReplica) {
		h.notifyRemoved(id, r, t.NextReplica)
	}
}

// learn processes evidence that this replica was removed. nextAllowed is the lowest ID that may be
// on the node now. A stopped replica is erased too. learn is safe for concurrent use.
func (r *removal) learn(nextAllowed shard.ReplicaID) {
	if nextAllowed <= r.g.replica {
		return
	}
	b := &r.g.mailbox
	b.mu.Lock()
	if uint64(nextAllowed) <= b.nextAllowedReplica.Load() {
		b.mu.Unlock()
		return
	}
	b.nextAllowedReplica.Store(uint64(nextAllowed))
	r.g.unlockAndWake()
}

// nextAllowedReplica returns the lowest ID that may follow this replica, or 0 if there is nothing
// to erase: no evidence of its removal, or it was erased.
func (r *removal) nextAllowedReplica() shard.ReplicaID {
	if r.erased.Load() {
		return 0
	}
	return shard.ReplicaID(r.g.mailbox.nextAllowedReplica.Load())
}

// erase stops the replica and deletes it from the store.
//
// Invariant: it runs at the start of a turn. Everything that earlier turns have staged is
// committed then, and no snapshot is being installed.
func (r *removal) erase(nextAllowed shard.ReplicaID) {
	g, h := r.g, r.g.host
	if g.stopped == nil { // else the machine knows already
		g.stop(ErrRemoved, &shard.WrongShardError{Shard: g.shard})
		g.machine.Stopped(ErrRemoved)
	}
	if r.pinned = g.isPinned(); r.pinned || r.awaitsCopy(nextAllowed) {
		return
	}
	r.quarantined = r.awaitsQuarantinedCopy()
	if r.quarantined {
		return
	}
	if h.eraseReplica(g, nextAllowed) {
		h.log.Info("a replica was removed", "shard", uint64(g.shard), "replica", uint64(g.replica), "next", uint64(nextAllowed))
		g.machine.Removed()
		h.stats.replicasRemoved.Add(1)
	}
}

// eraseReplica replaces everything that a stopped replica has in the store by its tombstone, in
// one batch, and forgets its group. The batch needs no sync: any later write for the shard is
// behind it in the WAL, and a replica that a crash brings back will learn of its removal again.
//
// It returns false if the replica is not erased yet. The next turn tries again if a split is writing
// a state for it, else the next start does.
func (h *Host) eraseReplica(g *Group, nextAllowed shard.ReplicaID) bool {
	h.createMu.Lock()
	defer h.createMu.Unlock()
	if h.reservedChildren[g.shard] {
		return false
	}
	g.removal.erased.Store(true) // responses that still wait for a sync are not sent
	if err := g.worker.journal.Leave(g.log); err != nil {
		return false // the engine has reported its failure
	}
	b := h.engine.NewBatch()
	if err := h.engine.StageRemoval(b, g.shard, nextAllowed); err != nil {
		b.Close()
		h.log.Error("failed to delete a removed replica's data", "shard", uint64(g.shard), "replica", uint64(g.replica), "error", err)
		return false // it stays stopped, and is tried again after the next start
	}
	if h.engine.Commit(b) != nil {
		return false // the engine has reported its failure
	}
	h.forgetGroup(g)
	return true
}

// forgetGroup makes room for a later replica of the shard. The replica tombstone is visible by
// then, and createLocked looks for it.
func (h *Host) forgetGroup(g *Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.groups, g.shard)
	if !g.initialized {
		h.uninitialized--
	}
	h.sorted.Store(nil)
}

// hasTombstone reports whether a replica tombstone forbids the replica.
func (h *Host) hasTombstone(id shard.ID, replica shard.ReplicaID) (bool, error) {
	t, found, err := h.engine.Tombstone(id)
	return found && replica < t.NextReplica, err
}
