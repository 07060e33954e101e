package sim

import (
	"bytes"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// checkSplit checks how a replica applies an operation that is a split. before is the descriptor
// that the split was applied to.
func (m *observedMachine) checkSplit(position raftgroup.Position, h *machine.Header, c *shard.Command, before *shard.Descriptor, res *raftgroup.Result) {
	if c.Kind != shard.KindSplit {
		return
	}
	ck, state := m.checker, res.Child
	if state == nil {
		m.event("split at %q, index %d: %v", c.Key, position.Index, res.Err)
		return
	}
	parent, child := m.Machine.Descriptor(), &state.Descriptor
	m.event("splits at %q, index %d: the child is shard %d", c.Key, position.Index, child.ID)
	here := logIndex{m.shard, position.Index}
	first, known := ck.splits[child.ID]
	requested := shard.Epoch{Version: h.EpochVersion, ConfVersion: c.ConfVersion}
	switch {
	case known && first != here:
		ck.Fail("shard %d is a child of shard %d at index %d, and of shard %d at index %d", child.ID, first.shard, first.index, here.shard, here.index)
	case requested != before.Epoch || before.IsJoint():
		ck.Fail("shard %d: at index %d a split for epoch %v is applied to epoch %v, joint: %v", m.shard, position.Index, requested, before.Epoch, before.IsJoint())
	case before.Merge.Phase != shard.NoMerge:
		ck.Fail("shard %d is %v in a merge, and is split at index %d", m.shard, before.Merge.Phase, position.Index)
	case !bytes.Equal(parent.Span.Start, before.Span.Start) || !bytes.Equal(parent.Span.End, c.Key) || !bytes.Equal(child.Span.Start, c.Key) || !bytes.Equal(child.Span.End, before.Span.End):
		ck.Fail("shard %d: at index %d %v is split into %v and %v", m.shard, position.Index, before.Span, parent.Span, child.Span)
	case parent.Epoch.Version != before.Epoch.Version+1 || child.Epoch != parent.Epoch || parent.Epoch.ConfVersion != before.Epoch.ConfVersion:
		ck.Fail("shard %d: at index %d a split makes epochs %v and %v of %v", m.shard, position.Index, parent.Epoch, child.Epoch, before.Epoch)
	case state.GCThreshold < m.gcThreshold:
		ck.Fail("shard %d: at index %d child %d has GC threshold %d, and its parent %d", m.shard, position.Index, child.ID, state.GCThreshold, m.gcThreshold)
	}
	if !known {
		if written := max(m.lastRevision, ck.writes.lastRevision[m.shard]); state.LastRevision < written {
			ck.Fail("shard %d: at index %d child %d has last revision %d, and its parent %d", m.shard, position.Index, child.ID, state.LastRevision, written)
		}
		ck.splits[child.ID] = here
		ck.writes.lastRevision[child.ID] = ck.writes.lastRevision[m.shard]
	}
	m.children = append(m.children, state)
}

// recordChildren records the children of the batch that is being published. They count even if
// the replica of the child, or this one, has been removed since.
func (m *observedMachine) recordChildren() {
	for _, child := range m.children {
		state := *child
		state.Applied, state.AppliedTerm = initialIndex, initialTerm
		m.checker.recordDescriptor(m.node, &state.Descriptor)
		m.checker.checkState(m.node, &state, formatState(&state))
	}
	m.children = nil
}

// Every log starts here.
const initialIndex, initialTerm = 10, 1
