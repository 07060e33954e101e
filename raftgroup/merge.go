package raftgroup

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// In a merge the left shard absorbs the right one, which is frozen. Both have their replicas on the same nodes, and the left shard
// commits the merge only when each node has the open left replica and the frozen right one on disk.
//
// In the simple case the left replica applies the commit. Its batch has the wider span and the right replica's merged tombstone
// (storage.Engine.StageMerge). Then the right replica learns of its removal, and erases its records on its own turn. Neither group
// waits for the other. After a crash in between, Load erases the records.
//
// A left replica that lags has three other ways out of the open merge:
//
//   - A snapshot that ends beyond its span proves the commit. Its installation absorbs the right replica (storage.Import.AbsorbRight).
//   - A snapshot that does not reach the right replica proves nothing: the merge was aborted, or the shard has split again.
//   - The left replica is removed.
//
// In the last two cases the right replica of a committed merge is an orphan. It serves nobody, because it is frozen. It does not
// sleep, and inquires until a node with the merged tombstone answers. Then it is erased with its data, like any removed replica.
//
// Such an answer may also reach a right replica whose left neighbour is still to apply the commit. So the right replica is pinned
// while the left one's published state is open (Config.Pinned). It is not erased then, and gets no snapshot.
//
// Invariant: a frozen replica for which this node has answered that it is ready keeps its data and its span until the left replica has
// published the end of the open merge, or is gone.

// isFrozen reports whether the replica has applied the freeze of a merge.
func (g *Group) isFrozen() bool {
	d := g.machine.Descriptor()
	return d != nil && d.IsFrozen()
}

// isPinned reports whether a replica must not be erased yet. It has stopped, so the node cannot become ready for a merge of it
// any more. Until the host is loaded, its left neighbour may only be in the store.
func (g *Group) isPinned() bool {
	return g.isFrozen() && (!g.host.loaded.Load() || g.host.cfg.Pinned(g.shard))
}

// releaseAbsorbed lets the replica with a frozen descriptor erase itself; right may be nil. The left replica has published its
// wider span, so no snapshot of a third shard finds the right one's span free.
func (h *Host) releaseAbsorbed(right *shard.Descriptor) {
	if right == nil {
		return
	}
	// Load may be creating the group. Under the lock it has either done so, or will find the tombstone.
	h.createMu.Lock()
	g, found := h.Group(right.ID)
	h.createMu.Unlock()
	if found {
		g.removal.learn(right.NextReplica)
	}
}

// eraseAbsorbed erases a replica that has no group, because a tombstone forbids it. Only a merged one does that to a replica
// which has records.
func (h *Host) eraseAbsorbed(id shard.ID) error {
	t, _, err := h.engine.Tombstone(id)
	if err != nil {
		return err
	}
	if !t.Merged {
		return ErrRemoved
	}
	b := h.engine.NewBatch()
	if err := h.engine.StageRemoval(b, id, t.NextReplica); err != nil {
		b.Close()
		return err
	}
	return h.engine.Commit(b)
}

// refuseIfAbsorbed returns an error if the replica's data is another shard's. Such a replica neither sends nor receives a snapshot.
// It reads the store, and is safe for concurrent use.
func (g *Group) refuseIfAbsorbed() error {
	absorbed, err := g.host.hasTombstone(g.shard, g.replica)
	if absorbed {
		return fmt.Errorf("replica %d of shard %d was absorbed: %w", g.replica, g.shard, shard.ErrUnavailable)
	}
	return err
}

// RemoveAbsorbed removes a replica, on this node or another one, because another shard has absorbed its whole shard. The caller has
// proof of that (shard.Descriptor.Absorbed). The message to another node may be lost; the caller repeats it as long as the node
// reports the replica. RemoveAbsorbed is safe for concurrent use.
func (h *Host) RemoveAbsorbed(id shard.ID, r shard.Replica) { h.remove(id, r, r.ID+1) }
