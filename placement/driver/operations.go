package driver

import (
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// A relocation has failed if its shard has not changed for relocationTimeout plus the time
	// that its data takes at relocationBytesPerSecond.
	relocationTimeout        = 2 * time.Minute
	relocationBytesPerSecond = 1 << 20
	// absentShardTimeout is how long an operation waits for a shard that has no place among the reported ones. A merge may have
	// absorbed it before the driver has read the operation. It is longer than the polls take to find the child of a split.
	absentShardTimeout = 10 * time.Second
	// spareLearnerAfter is how long a learner has to be unneeded before it is removed. Until
	// then another driver may be about to promote it.
	spareLearnerAfter = 5 * time.Second
)

// runningOperation is a recorded operation that is being carried out, by one relocation or
// several, or by a merge (merges.go).
type runningOperation struct {
	record catalog.Operation
	seenAt time.Duration // when this driver first read it
	ended  bool          // its end is being recorded
	merge  mergeRequest  // if record.Merge is set
}

// relocationProgress is how the driver follows a shard's relocation.
type relocationProgress struct {
	operation uint64        // that it belongs to; 0: automatic
	epoch     shard.Epoch   // of the shard
	changedAt time.Duration // when epoch last changed
}

// assignRelocations gives the shards of operations their relocations. Other shards keep the
// automatic one that they have.
func (d *Driver) assignRelocations(now time.Duration) {
	for _, s := range d.shards.sorted {
		op := d.operations[s.Descriptor.ID]
		switch {
		case op != nil && !op.ended && op.record.Merge == nil:
			if s.Relocation == nil || s.relocating.operation != op.record.ID {
				s.Relocation = op.relocation(&s.Shard, &d.nodes)
				s.relocating = relocationProgress{operation: op.record.ID, changedAt: now}
			}
		case s.Relocation != nil && s.relocating.operation != 0:
			s.Relocation = nil // its operation was cancelled, or is over
		}
		if s.Relocation != nil && s.relocating.epoch != s.Descriptor.Epoch {
			s.relocating.epoch, s.relocating.changedAt = s.Descriptor.Epoch, now
		}
	}
}

// endRelocations ends relocations that are done, impossible or stuck, and reports whether there
// was any. Placement cleans up what they leave: it leaves joint configurations and removes spare
// learners.
func (d *Driver) endRelocations(p *placement.Plan, now time.Duration) (ended bool) {
	for _, s := range d.shards.sorted {
		if s.Relocation == nil || s.InFlight != nil {
			continue
		}
		if p.IsQueued(&s.Shard) {
			s.relocating.changedAt = now
		}
		state, why := p.CheckRelocation(&s.Shard)
		if state == placement.RelocationDone {
			d.extendQueuedBehind(s, now)
		}
		stuck := now >= s.relocating.changedAt+relocationTimeout+time.Duration(s.Bytes/relocationBytesPerSecond)*time.Second
		switch {
		case state == placement.RelocationDone && d.continueOperation(s, now):
		case state == placement.RelocationDone:
			d.endRelocation(s, catalog.OperationDone, "")
		case state == placement.RelocationImpossible:
			d.endRelocation(s, catalog.OperationFailed, why)
		case stuck && !s.Descriptor.IsJoint():
			d.endRelocation(s, catalog.OperationFailed, fmt.Sprintf("no progress for %v: %s", now-s.relocating.changedAt, d.explain(s, p)))
		default:
			continue
		}
		ended = true
	}
	for _, op := range d.sortedOperations() {
		switch {
		case d.shards.byID[op.record.Shard] != nil || op.record.Merge != nil || op.ended:
		case now >= op.seenAt+absentShardTimeout && d.shards.coversUserKeys():
			d.endOperation(op, catalog.OperationFailed, fmt.Sprintf("no node reports shard %d, and other shards have all keys; it may have been merged", op.record.Shard))
		case now >= op.seenAt+relocationTimeout:
			d.endOperation(op, catalog.OperationFailed, fmt.Sprintf("no node reports shard %d", op.record.Shard))
		}
	}
	return ended
}

// extendQueuedBehind restarts the timeouts of the relocations whose snapshots may have waited for one that is done. A node
// sends and receives only a few at a time, and these are slow while they yield to clients.
func (d *Driver) extendQueuedBehind(done *shardState, now time.Duration) {
	for _, s := range d.shards.sorted {
		if s.Relocation != nil && (s.Relocation.Target == done.Relocation.Target || s.Leader == done.Leader) &&
			slices.ContainsFunc(s.Progress, func(m placement.Progress) bool { return m.Snapshot || m.Match == 0 }) {
			s.relocating.changedAt = now
		}
	}
}

// relocation returns the operation's next relocation. An operation that names all nodes of a shard
// takes one relocation for each voter that has to move, and a last one for the leader.
func (op *runningOperation) relocation(s *placement.Shard, nodes *nodeTable) *placement.Relocation {
	record := &op.record
	if len(record.Nodes) == 0 {
		return &placement.Relocation{Source: record.Source, Target: record.Target}
	}
	targets := slices.DeleteFunc(slices.Clone(record.Nodes), func(n shard.NodeID) bool {
		r, member := s.Descriptor.ReplicaOn(n)
		return member && r.Role == shard.Voter
	})
	var moves []placement.Relocation
	for _, r := range s.Descriptor.Replicas {
		if len(moves) < len(targets) && r.Role == shard.Voter && !slices.Contains(record.Nodes, r.Node) {
			moves = append(moves, placement.Relocation{Source: r.Node, Target: targets[len(moves)]})
		}
	}
	if len(moves) == 0 {
		return &placement.Relocation{Leader: record.Nodes[0]}
	}
	return &placement.PairByLocality(moves, nodes.locality)[0]
}

// continueOperation replaces a relocation that is done by the next one of its operation. It
// returns false if there is none.
func (d *Driver) continueOperation(s *shardState, now time.Duration) bool {
	op := d.operations[s.Descriptor.ID]
	if op == nil || op.record.ID != s.relocating.operation {
		return false
	}
	next := op.relocation(&s.Shard, &d.nodes)
	if len(op.record.Nodes) == 0 || next.Leader != 0 && (s.Relocation.Leader != 0 || next.Leader == s.Leader) {
		return false
	}
	s.Relocation, s.relocating.changedAt = next, now
	return true
}

// endRelocation ends a shard's relocation, and its operation if it has one.
func (d *Driver) endRelocation(s *shardState, state catalog.OperationState, why string) {
	if op := d.operations[s.Descriptor.ID]; op != nil && op.record.ID == s.relocating.operation {
		d.endOperation(op, state, why)
	} else if m := d.mergeOf(s); m != nil && state == catalog.OperationFailed {
		d.relocationOfPairFailed(m, why)
	} else if state == catalog.OperationFailed {
		d.log.warn("failed to move a replica for rebalancing", "shard", s.Descriptor.ID, "source", s.Relocation.Source, "target", s.Relocation.Target, "reason", why)
	}
	s.Relocation = nil
}

func (d *Driver) endOperation(op *runningOperation, state catalog.OperationState, why string) {
	op.ended = true
	run := d.leadership.run
	d.log.info("shard operation ended", "operation", op.record.ID, "shard", op.record.Shard, "state", state.String(), "reason", why)
	d.records.EndOperation(op.record.Shard, op.record.ID, state, why, d.unixNow(), func(_ catalog.Operation, err error) {
		d.submit(run, func() {
			if err != nil {
				op.ended = false // the next decision ends it again
				d.log.warn("failed to record the result of an operation; retrying", "operation", op.record.ID, "err", err)
				return
			}
			d.readRecords()
		})
	})
}

// findSpareLearners sets SpareLearners of shards that have needed none of their learners for a
// while.
func (d *Driver) findSpareLearners(p *placement.Plan, now time.Duration) {
	for _, s := range d.shards.sorted {
		switch {
		case !hasLearner(&s.Descriptor) || s.Relocation != nil || p.NeedsVoters(&s.Shard):
			s.learnersSpare, s.SpareLearners = 0, false
		case s.learnersSpare == 0:
			s.learnersSpare = max(now, 1)
		case now >= s.learnersSpare+spareLearnerAfter:
			s.SpareLearners = true
		}
	}
}

func hasLearner(d *shard.Descriptor) bool {
	return slices.ContainsFunc(d.Replicas, func(r shard.Replica) bool { return r.Role == shard.Learner })
}
