package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// The checks of merges:
//
//   - A merge is committed only while right's own log has it frozen for that merge, on the same nodes as left.
//   - The merged shard starts above all that both shards had: epoch, last revision and GC threshold.
//   - A caller is told of a commit only after it, and of an abort only if there never is a commit.
//   - A kept border goes only if the merge has asked for that.
//   - A frozen shard applies nothing but steps of merges, and an absorbed one never thaws.
//   - Once everything is healed, no merge is left, and no replica of an absorbed shard.

// mergeLog is what the logs say about merges.
type mergeLog struct {
	begun    map[shard.MergeID]*loggedMerge
	absorbed map[shard.ID]*loggedMerge // by right
	aborted  int
}

// loggedMerge is a merge as the first replica of left has applied it.
type loggedMerge struct {
	evenIfKept  bool
	aborted     bool
	toldAborted bool             // a caller was
	commit      logIndex         // zero until then
	right       shard.Descriptor // frozen; set by the commit
}

func newMergeLog() mergeLog {
	return mergeLog{begun: make(map[shard.MergeID]*loggedMerge), absorbed: make(map[shard.ID]*loggedMerge)}
}

// checkMerge checks how a replica has applied a command. before is the descriptor that it was applied to.
func (m *observedMachine) checkMerge(position raftgroup.Position, c *shard.Command, before *shard.Descriptor, res *raftgroup.Result) {
	ck, after := m.checker, m.Machine.Descriptor()
	if !c.Kind.IsAboutMerge() {
		if before.IsFrozen() && res.Err == nil {
			ck.Fail("shard %d is frozen, and applies a %s at index %d", m.shard, c.Kind.Name(), position.Index)
		}
		return
	}
	m.event("%s at index %d: %v %v, epoch %v: %v", c.Kind.Name(), position.Index, after.Merge.Phase, after.Merge.ID, after.Epoch, res.Err)
	if after.Epoch == before.Epoch {
		return
	}
	switch c.Kind {
	case shard.KindBeginMerge:
		if ck.merges.begun[c.Merge.ID] == nil {
			ck.merges.begun[c.Merge.ID] = &loggedMerge{evenIfKept: c.EvenIfKept}
		}
	case shard.KindAbortMerge:
		if merge := ck.merges.begun[c.Merge.ID]; !merge.aborted {
			merge.aborted = true
			ck.merges.aborted++
		}
	case shard.KindCommitMerge:
		if ck.merges.begun[c.Merge.ID].commit == (logIndex{}) {
			ck.check(ck.applyCommit(logIndex{m.shard, position.Index}, c.Merge, before, after))
		}
		m.absorbed = append(m.absorbed, c.Merge.Right.ID)
	}
}

// applyCommit checks and records a commit. left is the descriptor before it.
func (ck *Checker) applyCommit(at logIndex, c *shard.MergeCommand, left, merged *shard.Descriptor) error {
	merge := ck.merges.begun[c.ID]
	i := slices.IndexFunc(ck.coverage.newest, func(d shard.Descriptor) bool { return d.ID == c.Right.ID })
	if i < 0 {
		return fmt.Errorf("shard %d absorbs shard %d at index %d, which does not exist", at.shard, c.Right.ID, at.index)
	}
	right := ck.coverage.newest[i]
	merge.commit, merge.right, ck.merges.absorbed[right.ID] = at, right, merge
	ck.writes.lastRevision[left.ID] = max(ck.writes.lastRevision[left.ID], ck.writes.lastRevision[right.ID])
	var flaw string
	switch {
	case merge.aborted:
		flaw = "the merge is aborted"
	case merge.toldAborted:
		flaw = "a caller was told that the merge was aborted"
	case !right.Merge.Is(shard.MergeFrozen, c.ID):
		flaw = "right is not frozen for the merge"
	case !right.Mergeable && !merge.evenIfKept:
		flaw = "the border is kept"
	case !slices.Equal(nodesOf(left), nodesOf(&right)) || countVoters(left.Replicas) != len(left.Replicas) || countVoters(right.Replicas) != len(right.Replicas):
		flaw = "the shards are not only voters on the same nodes"
	case !bytes.Equal(left.Span.End, right.Span.Start) || !merged.Span.Equal(shard.Span{Start: left.Span.Start, End: right.Span.End}):
		flaw = "the merged span is not that of both shards"
	case merged.Epoch.Version <= max(left.Epoch.Version, right.Epoch.Version) || merged.Epoch.ConfVersion <= max(left.Epoch.ConfVersion, right.Epoch.ConfVersion):
		flaw = "the merged epoch is not above those of both shards"
	default:
		return nil
	}
	return fmt.Errorf("shard %d absorbs shard %d at index %d, but %s: %+v and %+v become %+v", at.shard, right.ID, at.index, flaw, *left, right, *merged)
}

// nodesOf returns the nodes of a shard's replicas, in order.
func nodesOf(d *shard.Descriptor) (nodes []shard.NodeID) {
	for _, r := range d.Replicas {
		nodes = append(nodes, r.Node)
	}
	slices.Sort(nodes)
	return nodes
}

// recordAbsorbed forgets the shards that the published batch has absorbed. The replica must have taken over their last revisions and
// GC thresholds.
func (m *observedMachine) recordAbsorbed() {
	ck := m.checker
	for _, right := range m.absorbed {
		ck.coverage.remove(right)
		if had := ck.highWater[right]; m.lastRevision < had.lastRevision || m.gcThreshold < had.gcThreshold {
			ck.Fail("shard %d has last revision %d and GC threshold %d after it has absorbed shard %d, which had %d and %d",
				m.shard, m.lastRevision, m.gcThreshold, right, had.lastRevision, had.gcThreshold)
		}
	}
	m.absorbed = nil
}

// whyMergesRemain names a merge that has not ended, or a replica that a merge has left behind, or returns "".
func (c *Cluster) whyMergesRemain() string {
	for _, d := range c.shards() {
		if d.Merge.Phase != shard.NoMerge {
			return fmt.Sprintf("shard %d is %v in merge %v", d.ID, d.Merge.Phase, d.Merge.ID)
		}
	}
	for n := range c.servingNodes {
		for _, r := range n.store().Replicas() {
			if id := r.Group().Shard(); c.checker.merges.absorbed[id] != nil {
				return fmt.Sprintf("%s has a replica of shard %d, which was absorbed", n.Name, id)
			}
		}
	}
	return ""
}
