package raftgroup

import (
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// releaseAbsorbed ends a merge on this node. In a merge the left shard absorbs its right neighbour. CockroachDB says
// that it subsumes the right-hand side, and TiKV merges a source region into a target. The transcript
// testdata/merge.txt shows a merge. replica/merge.go drives the steps and aborts them, and this file has what each node
// does.
//
// right is the descriptor of the absorbed replica, or nil. That replica may erase itself now, because the left one has
// published its wider span, so no snapshot of a third shard finds the right one's span free.
//
// # The simple case
//
// Shard s5 has the keys [a,m) and s6 has [m,z). Both have their replicas on the same nodes, so no data moves:
//
//  1. s5 opens the merge, with an entry in its log.
//  2. s6 freezes, with an entry in its own log. It serves nothing from then on, so its data is final.
//  3. Each node answers that it is ready: it has applied both entries, and synced that. A majority would not do,
//     because each node merges its own copy. A node that lacked the last write of s6 would never get it.
//  4. s5 commits the merge, with another entry.
//
// When a node applies the commit, one batch has the span [a,z) for s5 and a merged tombstone for s6
// (storage.Engine.StageMerge). The tombstone says that the keys [m,z) are no longer those of s6. Then the replica of s6
// learns of its removal, and on its own turn erases its log and state, but not the keys. Neither group waits for the
// other. After a crash in between, Host.Load finishes the erasure (eraseAbsorbed).
//
// # A node that never applies the commit
//
// Say that node n3 answers that it is ready, and is then away until the log of s5 is truncated. Its replica of s5 has
// three other ways out of the open merge:
//
//   - It gets a snapshot that ends beyond m, such as [a,z). Only the commit can have widened the span, so the
//     installation absorbs the replica of s6 too (storage.Import.AbsorbRight).
//   - It gets a snapshot that does not reach beyond m. That proves nothing: the merge was aborted, or it was committed
//     and s5 has split again. So the replica of s6 stays.
//   - It is removed from s5.
//
// If the merge was aborted, s6 thaws, on n3 as well. But if it was committed, the last two cases leave n3 with an
// orphan: a replica of a shard that is gone, which no replica of s5 will take over. An orphan serves nobody, because it
// is frozen. A frozen replica does not sleep, and keeps asking other nodes whether it was removed (removal.go). When a
// node with the merged tombstone says so, the orphan is erased with its keys, like any removed replica.
//
// # The pin
//
// That answer may also reach a replica that is no orphan. Say that n3 only lags: n1 has applied the commit, and tells
// n3 that s6 is gone. If n3 erased the keys [m,z) now, its replica of s5 would apply the commit a moment later, and
// have nothing to absorb. So the right replica is pinned while the published state of the left one on the same node has
// the merge open (Config.Pinned). A pinned replica is not erased, and gets no snapshot.
//
// Invariant: a frozen replica for which this node has answered that it is ready keeps its data and its span until the
// left replica has published the end of the open merge, or is gone.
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
