package raftgroup

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// splitChild is this node's replica of the shard that a split creates, from the apply of the split until its group has
// its state. CockroachDB calls the child the right-hand side, and the work that is done here the split trigger. The
// transcript testdata/split.txt shows a split.
//
// # The simple case
//
// Shard s5 has the keys [a,z), and splits at m. It keeps [a,m), and its child s6 gets [m,z), with replicas on the same
// nodes. The split is an entry in the log of s5, so all replicas split after the same writes.
//
// Each node creates its replica of s6 by itself when it applies that entry. One batch has the narrower descriptor of s5
// and the first state of s6 (stageChild). No data moves and no snapshot is sent, because all shards share one engine,
// and the keys [m,z) are there already. When the batch is committed, the node starts the group (createChildren). The
// replica on the node of s5's leader campaigns at once.
//
// # A node that lags
//
// The nodes apply the split at different times. Say that n1 and n2 have applied it, and n3 has not. s6 is a group of
// its own by then, whose messages reach n3. The first one creates an uninitialized replica there, which has no state:
// no descriptor, log or data. It can vote, though.
//
// That replica must not get its state from a snapshot. s5 still covers [m,z) on n3, and would apply older writes on top
// of the newer data.
//
// Invariant: of the shards that overlap, at most one has a state in a store, not counting absorbed ones (merge.go). So
// n3 accepts no snapshot of s6 while its s5 covers the span (Config.ReserveSpan), and its replica of s6 has no state
// until then. To spare the leader the attempt, the replica leaves appends unanswered for up to 6 s (awaitsSplit).
//
// n3 may never apply the split, and get a snapshot of s5 with the keys [a,m) instead. Installing that deletes [m,z)
// too, and creates no child. The span is then free, so the leader of s6 sends a snapshot of its own.
//
// When n3 does apply the split, it may find one of three things that differ from the simple case:
//
//   - The uninitialized replica is there. It may have voted for n1, and if the split reset its term and vote, it could
//     vote for n2 in the same term. So the split writes only the state, and the replica loads that at the start of its
//     own next turn (loadSplitState).
//   - s6 has removed its replica on n3 meanwhile. The evidence is a replica tombstone (removal.go), or a replica of s6
//     with a higher ID, if s6 has come back to n3. The removed replica must not return without the memory of its votes.
//     So n3 deletes the keys [m,z), and the later replica gets a snapshot.
//   - s5 has removed its replica on n3 before the split, in an earlier entry of its log. s6 never had a replica on n3
//     then, so n3 deletes the keys [m,z).
//
// # The race with the child's own group
//
// What the split finds must not change until its batch is committed. For example, it finds no replica of s6, and then a
// request for a vote arrives and creates one, which would not know of the state in the batch. The transport and the
// child's worker run concurrently, and are not stopped for a split. So the child's ID is reserved from stageChild to
// createChildren, within one round. Meanwhile no message creates a group of s6, and none is erased.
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
