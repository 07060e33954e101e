package raftgroup

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A split creates a child of the shard. Each node creates its replica of the child by itself
// when it applies the split: one batch contains the parent's new descriptor and the child's first
// state. The child's data is there already.
//
// In the simple case nothing of the child is on the node. There are three other cases:
//
//   - The child's replica is there, without a state. Nodes that applied the split earlier have
//     elected a leader of the child, and its messages have created the replica. It may have
//     voted, so its term and vote must stay. Only the state is written, and the replica loads it
//     at the start of its own next turn.
//   - The child's replica was there and must not come back: there is a replica tombstone, or a
//     replica with a higher ID. The child shard has removed this node's replica since. So the
//     data is deleted, and the later replica gets a snapshot.
//   - The parent's replica here is not a member any more, as its log says before the split. So the
//     data is deleted.
//
// What is found must not change until the batch is committed, but the child's group may belong
// to another worker, which is not stopped for this. So the child's ID is reserved within the
// round: meanwhile no group of the child is created by a message, and none is erased.
//
// Invariant: of the shards that overlap, at most one has a state in a store, not counting absorbed ones. While the parent
// covers the span no snapshot of the child is accepted (Config.ReserveSpan), so a replica of the
// child has no state before the split is applied.

// splitChild is this node's replica of a child, from the apply of the split until its group has
// its state.
type splitChild struct {
	id      shard.ID
	replica shard.ReplicaID
	group   *Group // created by a message before; nil if it is still to be created
}

// stageChild stages what becomes of a child on this node. state is the child's first state.
func (w *applyWork) stageChild(b *storage.Batch, state *storage.ReplicaState) error {
	h, d := w.group.host, &state.Descriptor
	m, member := d.ReplicaOn(h.cfg.Node)
	if !member {
		return h.discardChild(b, d)
	}
	h.createMu.Lock()
	defer h.createMu.Unlock()
	lowest, initialized, err := h.engine.ChildRecords(d.ID)
	if err != nil {
		return err
	}
	child, found := h.Group(d.ID)
	switch {
	case initialized || found && child.replica < m.ID || h.reservedChildren[d.ID]:
		return fmt.Errorf("%w: shard %d, which shard %d splits off, has a replica here already", shard.ErrMalformed, d.ID, w.group.shard)
	case lowest > m.ID || found && child.replica > m.ID:
		return h.discardChild(b, d)
	}
	// After a merge in the same batch the stored summary lacks the right shard's tombstones. The child gets none then, which is safe.
	if w.absorbed == nil {
		if err := h.engine.InheritCollected(b, w.group.shard, d); err != nil {
			return err
		}
	}
	h.reservedChildren[d.ID] = true
	b.PutChildReplica(m.ID, state)
	w.children = append(w.children, splitChild{id: d.ID, replica: m.ID, group: child})
	return nil
}

// discardChild stages the deletion of a child that has no replica here. Its error stops the parent's replica, which
// keeps its data until it is removed.
func (h *Host) discardChild(b *storage.Batch, child *shard.Descriptor) error {
	if h.cfg.Quarantine.NeedsCopy(child.Span) {
		return fmt.Errorf("splitting off shard %d would erase data in quarantine; this replica must be replaced", child.ID)
	}
	b.DeleteSpan(child.Span)
	return nil
}

// releaseChildIDs gives up the reservations of children whose split is not committed.
func (h *Host) releaseChildIDs(children []splitChild) {
	h.createMu.Lock()
	defer h.createMu.Unlock()
	for i := range children {
		delete(h.reservedChildren, children[i].id)
	}
}

// createChildren creates the groups of children whose states are committed. The child replica on
// the node of the parent's leader campaigns at once: the parent's clients send their next
// requests to this node.
func (w *applyWork) createChildren() {
	if len(w.children) == 0 {
		return
	}
	_, campaign := w.group.raft.leads()
	h := w.group.host
	for _, c := range w.children {
		child, err := h.createChild(c)
		switch {
		case err != nil && h.closed.Load():
		case err != nil:
			h.log.Error("failed to start the new replica after a split; restart the node to start it", "shard", uint64(c.id), "error", err)
		case c.group != nil:
			child.pushSplitState(campaign)
		case campaign:
			child.Campaign()
		}
		h.stats.childrenCreated.Add(1)
	}
}

// createChild returns the child's group. If that cannot be created the ID stays reserved: a
// message must not create a replica that ignores the state in the store.
func (h *Host) createChild(c splitChild) (*Group, error) {
	h.createMu.Lock()
	defer h.createMu.Unlock()
	delete(h.reservedChildren, c.id)
	if c.group != nil {
		return c.group, nil
	}
	g, err := h.createLocked(c.id, c.replica, true)
	if err != nil {
		h.reservedChildren[c.id] = true
	}
	return g, err
}

// pushSplitState notifies a replica without a state that a split has written one.
func (g *Group) pushSplitState(campaign bool) {
	g.mailbox.mu.Lock()
	g.mailbox.splitState, g.mailbox.campaign = true, campaign
	g.unlockAndWake()
}

// loadSplitState loads the state that a split has written. The RawNode is created anew from that
// and from the term and vote of this replica.
func (g *Group) loadSplitState(campaign bool) {
	g.machine.InstallBegin()
	state, found, err := g.host.engine.ReplicaState(g.shard)
	if err == nil && !found {
		err = fmt.Errorf("%w: a split has written no state", shard.ErrMalformed)
	}
	var log *storage.Log
	if err == nil {
		log, err = g.host.engine.OpenLog(g.shard, g.replica)
	}
	if err != nil {
		g.machine.InstallEnd(nil)
		g.fail(err)
		return
	}
	g.log.Release()
	g.log = log
	g.syncs.unsynced = true // the replica may acknowledge the state, and the split's batch has not been synced
	g.applied = Position{Index: state.Applied, Term: state.AppliedTerm}
	g.machine.InstallEnd(&state)
	g.loadMembers()
	if err := g.startRaft(); err != nil {
		g.fail(err)
		return
	}
	g.host.markInitialized(g)
	if campaign {
		_ = g.campaign()
	}
}

// splitWaitTimeouts is the number of election timeouts for which a replica without a state waits
// for the split that will write one.
const splitWaitTimeouts = 4

// awaitsSplit reports whether an append to a replica without a state is to be dropped, because the
// split that writes its state is on its way: a replica of another shard on this node still covers
// the start of the sender's shard. If the append were answered, the leader would send a snapshot
// that is not needed. Votes and heartbeats carry no start key, and are stepped.
func (g *Group) awaitsSplit(m *incomingMessage) bool {
	return len(m.startKey) > 0 && !g.initialized && g.clock <= splitWaitTimeouts*uint64(g.host.cfg.ElectionTicks) &&
		g.host.cfg.Covers(g.shard, m.startKey)
}

// probeKey returns the start key that an append carries for awaitsSplit, while this leader has
// followers whose logs it does not know; else nil.
func (g *Group) probeKey() []byte {
	if d := g.machine.Descriptor(); g.raft.probing && d != nil {
		return d.Span.Start
	}
	return nil
}
