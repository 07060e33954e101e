package machine

import (
	"bytes"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// SplitOf returns the split that a logged command of KindSplit describes.
func SplitOf(id shard.ID, h *Header, c *shard.Command) shard.Split {
	return shard.Split{Shard: id, Epoch: shard.Epoch{Version: h.EpochVersion, ConfVersion: c.ConfVersion}, Key: bytes.Clone(c.Key), Child: c.Child, Mergeable: c.Mergeable}
}

// split splits the shard. The descriptor changes at once, also for the rest of the same
// entry. The state of the child is returned to the group, which may
// have to discard it (raftgroup/split.go).
//
// The child has the parent's last revision, GC threshold and restore. So what was read at a revision
// before the split stays true after it, and no later write of either shard gets a revision
// below one of the parent's.
func (m *Machine) split(h *Header, c *shard.Command) raftgroup.Result {
	d := &m.state.Descriptor
	s := SplitOf(d.ID, h, c)
	parent, child, refusal := s.Apply(d)
	if refusal == nil && (len(m.state.Parts) > 0 || len(m.state.Decisions) > 0) {
		refusal = &shard.NotReadyError{Shard: d.ID, Reason: ReasonTransaction}
	}
	if refusal != nil {
		return raftgroup.Result{Err: refusal}
	}
	state := &storage.ReplicaState{LastRevision: m.state.LastRevision, GCThreshold: m.state.GCThreshold, Descriptor: child,
		Versions: min(c.ChildKeys, m.state.Versions), Bytes: min(c.ChildBytes, m.state.Bytes), Fence: m.state.Fence, Restore: m.state.Restore}
	state.Role = m.state.Role
	if state.Restoring() {
		state.Versions = max(state.Versions, min(m.state.Versions, 1)) // see cancelRestore
	}
	m.state.Descriptor = parent
	return raftgroup.Result{Child: state}
}
