package driver

import (
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// The driver keeps the pairs of shards that are being merged (placement/merge.go). A pair lasts for one attempt. After a failure an
// automatic merge waits for MergePolicy.After again, and a requested one forms another pair.
//
// A step that fails may still have been committed. So a requested merge is judged only by the reports of a poll that began after its last
// step, and never fails for a reason while its left shard is open. It is done when any descriptor proves that, whoever has merged.

const (
	// mergeAttemptsMax bounds the failed steps of a requested merge.
	mergeAttemptsMax = 6
	// mergeTimeout is how long a merge may wait while none of its replicas moves.
	mergeTimeout = time.Minute
	// mergePause is the time from the end of a merge to the next decision, with few shards.
	mergePause = 100 * time.Millisecond
)

// runningMerge is one attempt of a merge.
type runningMerge struct {
	*placement.Pair
	left, right *shardState
	op          *runningOperation // nil: it is automatic
	movedAt     time.Duration     // when it began, or last had a relocation
}

// mergeRequest is how far the operation of a merge has come.
type mergeRequest struct {
	staleSeq uint64        // eventSeq when it was read, or its last step failed: earlier polls do not count
	movedAt  time.Duration // when it was read, or one of its shards last had a relocation
	failures int
	failure  string // the error of the last step
	progress string // what it does or waits for
}

// mergePolicy returns the settings of merges, with the record of crossings.
func (d *Driver) mergePolicy() placement.MergePolicy {
	policy := d.tuning.Merging
	policy.Crossings = d.crossingsInForce()
	return policy
}

// countMergeableTime sets MergeableFor of all shards. It also restarts while the last plan finds a disk too small for
// the merge, so that free space that comes and goes does not alternate merges with splits.
func (d *Driver) countMergeableTime(policy *placement.MergePolicy, now time.Duration) {
	for _, s := range d.shards.sorted {
		if s.Before == nil || !(policy.SmallAndCold(s.Before, &s.Shard) || policy.Joined(s.Before, &s.Shard)) ||
			(d.plan != nil && !d.plan.FitTogether(s.Before, &s.Shard)) {
			s.mergeableSince, s.MergeableFor = 0, 0
			continue
		}
		if s.mergeableSince == 0 {
			s.mergeableSince = max(now, 1)
		}
		s.MergeableFor = max(now-s.mergeableSince, 0)
	}
}

// advanceMerges dissolves and forms pairs, and gives them their relocations. It reports whether p is out of date then.
func (d *Driver) advanceMerges(p *placement.Plan, shards []*placement.Shard, now time.Duration) (changed bool) {
	blocked := d.rebalancingBlocked(p)
	for _, m := range slices.Clone(d.merges) {
		if m.Mover.Relocation != nil {
			m.movedAt = now
		}
		if m.left.InFlight == nil && d.mustDissolve(m, p, blocked, now) {
			d.dissolve(m)
			changed = true
		}
	}
	pairs := len(d.merges)
	for _, op := range d.sortedOperations() {
		if op.record.Merge != nil && !op.ended {
			d.advanceRequest(op, p, now)
		}
	}
	for _, pair := range p.ChoosePairs(shards, blocked) {
		d.addMerge(pair, nil, now)
	}
	for _, m := range d.merges {
		changed = d.moveTogether(m, now) || changed
	}
	return changed || len(d.merges) != pairs
}

// mustDissolve reports whether a pair has a reason not to merge.
func (d *Driver) mustDissolve(m *runningMerge, p *placement.Plan, blocked bool, now time.Duration) bool {
	switch {
	case m.Right.Before != m.Left || m.left.relocatesOnRequest() || m.right.relocatesOnRequest():
		return true
	case m.op != nil:
		return m.op.ended || d.operations[m.op.record.Shard] != m.op || p.MergeRefusal(m.Pair) != ""
	}
	return now >= m.movedAt+mergeTimeout || p.WhyNotMerged(m.Pair, blocked) != ""
}

// relocatesOnRequest reports whether the shard has the relocation of an operation of its own.
func (s *shardState) relocatesOnRequest() bool {
	return s.Relocation != nil && s.relocating.operation != 0
}

// advanceRequest ends the operation of a merge, or forms its pair, if the time for that has come.
func (d *Driver) advanceRequest(op *runningOperation, p *placement.Plan, now time.Duration) {
	r := &op.merge
	if d.shards.provesMerged(&op.record) {
		d.endOperation(op, catalog.OperationDone, "")
		return
	}
	if d.poll.fullSeq > r.staleSeq {
		if refusal := d.pairRequest(op, p, now); refusal != "" {
			d.endOperation(op, catalog.OperationFailed, refusal)
			return
		}
	}
	if now >= r.movedAt+mergeTimeout {
		d.endOperation(op, catalog.OperationFailed, fmt.Sprintf("no progress for %v: %s; run `kiloraft shard list` to see whether the boundary still exists", mergeTimeout, r.progress))
	}
}

// pairRequest forms the pair of an operation unless it has one, or has to wait. It returns why the operation fails, or "".
func (d *Driver) pairRequest(op *runningOperation, p *placement.Plan, now time.Duration) (refusal string) {
	r, right := &op.merge, d.shards.byID[op.record.Shard]
	if right == nil || right.Before == nil {
		r.progress = "waiting until nodes report both shards"
		return ""
	}
	if right.Relocation != nil || right.Before.Relocation != nil {
		r.movedAt = now
	}
	if m := d.mergeOf(right); m != nil && m.op == op {
		r.progress = p.ExplainPair(m.Pair)
		return ""
	}
	pair := placement.NewPair(right.Before, &right.Shard)
	pair.Requested = true
	refusal = p.MergeRefusal(pair)
	if refusal == "" && r.failures >= mergeAttemptsMax {
		refusal = fmt.Sprintf("%d attempts were aborted, and both shards are as they were; the last one: %s", r.failures, r.failure)
	}
	if refusal != "" && pair.Left.Descriptor.Merge.Phase != shard.MergeOpen {
		return refusal
	}
	if r.progress = p.PairWaits(pair); r.progress == "" {
		pair.Left.Pair, pair.Right.Pair = pair, pair
		d.addMerge(pair, op, now)
		r.progress = p.ExplainPair(pair)
	}
	return ""
}

func (d *Driver) addMerge(pair *placement.Pair, op *runningOperation, now time.Duration) {
	byID := d.shards.byID
	d.merges = append(d.merges, &runningMerge{Pair: pair, left: byID[pair.Left.Descriptor.ID], right: byID[pair.Right.Descriptor.ID], op: op, movedAt: now})
}

// mergeOf returns the merge in which a shard takes part, or nil.
func (d *Driver) mergeOf(s *shardState) *runningMerge {
	for _, m := range d.merges {
		if m.Pair == s.Pair {
			return m
		}
	}
	return nil
}

// moveTogether gives the mover of a pair its next relocation, and reports whether it did.
func (d *Driver) moveTogether(m *runningMerge, now time.Duration) bool {
	mover, relocations := d.shards.byID[m.Mover.Descriptor.ID], m.Relocations()
	if mover.Relocation != nil || mover.InFlight != nil || mover.Descriptor.IsJoint() || len(relocations) == 0 {
		return false
	}
	relocations = placement.PairByLocality(relocations, d.nodes.locality)
	mover.Relocation, mover.relocating = &relocations[0], relocationProgress{epoch: mover.Descriptor.Epoch, changedAt: now}
	return true
}

// dissolve ends a pair. An automatic relocation goes on, and placement cleans up what a requested one leaves. If the border remains, its cold time begins again.
func (d *Driver) dissolve(m *runningMerge) {
	d.merges = slices.DeleteFunc(d.merges, func(other *runningMerge) bool { return other == m })
	for _, s := range [...]*shardState{m.left, m.right} {
		if s.Pair = nil; m.Requested && !s.relocatesOnRequest() {
			s.Relocation = nil
		}
	}
	m.right.mergeableSince, m.right.MergeableFor = 0, 0
}

// relocationOfPairFailed ends the merge for which a shard was moving.
func (d *Driver) relocationOfPairFailed(m *runningMerge, why string) {
	why = fmt.Sprintf("shard %d could not be moved to the nodes of its neighbour: %s", m.Mover.Descriptor.ID, why)
	if m.op != nil && !m.op.ended {
		d.endOperation(m.op, catalog.OperationFailed, why)
	} else {
		d.log.warn("failed to merge two shards", "left", m.left.Descriptor.ID, "right", m.right.Descriptor.ID, "reason", why)
	}
	d.dissolve(m)
}

// merged processes the success of a Merge step. The border at the end of the merged shard keeps its cold time, as long as the
// shards on its sides stay small and cold. So a row of empty shards does not wait again for each of them.
func (d *Driver) merged(left *shardState, st *placement.Step) {
	d.mergesDone.Add(1)
	d.log.info("merged two shards", "shard", st.Shard, "absorbed", st.Right.ID)
	if right := d.shards.byID[st.Right.ID]; right != nil {
		left.Bytes += right.Bytes
		left.Snapshot = placement.SnapshotSize{Bytes: left.Snapshot.Bytes + right.Snapshot.Bytes}
		left.Crossings = crossing.Report{Start: left.Crossings.Start, End: right.Crossings.End}
		left.Load = placement.Load{Reads: left.Load.Reads + right.Load.Reads,
			Writes: left.Load.Writes + right.Load.Writes, ExtraReads: left.Load.ExtraReads + right.Load.ExtraReads}
		d.dropAbsorbed([]*shardState{right})
	}
	d.poll.idle = false
	d.decideWithin(mergePause * time.Duration(d.shards.weight()))
}

// mergeFailed processes the failure of a Merge step.
func (d *Driver) mergeFailed(left *shardState, err error) {
	d.mergesFailed.Add(1)
	m := d.mergeOf(left)
	if m == nil {
		return
	}
	if m.op != nil {
		r := &m.op.merge
		r.failures, r.failure, r.staleSeq = r.failures+1, err.Error(), d.eventSeq
	}
	d.dissolve(m)
	d.poll.nextFull = true
	d.pollWithin(catchUpPollInterval)
}

// Merges returns how many merges this driver has completed, and how many of its attempts have failed, since the start of the process.
func (d *Driver) Merges() (done, failed uint64) { return d.mergesDone.Load(), d.mergesFailed.Load() }
