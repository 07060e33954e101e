package driver

import (
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// beginStep carries out a step that the plan has counted with Begin.
func (d *Driver) beginStep(s *shardState, st *placement.Step) {
	s.steps.serial++
	s.InFlight, s.steps.beganAt = st, d.env.Now()
	d.poll.changedAt = s.steps.beganAt
	if st.Relocation != nil {
		s.Relocation, s.relocating = st.Relocation, relocationProgress{epoch: s.Descriptor.Epoch, changedAt: s.steps.beganAt}
	}
	id, serial, run := s.Descriptor.ID, s.steps.serial, d.leadership.run
	end := func(after shard.Descriptor, err error) {
		d.submit(run, func() {
			if s := d.shards.byID[id]; s != nil && s.InFlight != nil && s.steps.serial == serial {
				d.endStep(s, after, err)
			}
		})
	}
	switch st.Kind {
	case placement.TransferLeader:
		d.cluster.TransferLeadership(st.Leader, st.Shard, st.Replica, func(err error) { end(shard.Descriptor{}, err) })
	case placement.Split:
		d.splitShard(st, end)
	case placement.Merge:
		merge := shard.NewMerge(&s.Descriptor, &st.Right)
		merge.EvenIfKept = st.EvenIfKept
		d.cluster.MergeShards(merge, end)
	default:
		d.cluster.ChangeMembership(st.Leader, st.Membership(), end)
	}
}

// splitShard asks the shard's leader for a split, with new IDs for the children. They are never given to
// other shards, even if the split fails.
func (d *Driver) splitShard(st *placement.Step, end func(shard.Descriptor, error)) {
	run := d.leadership.run
	d.records.AllocateShards(len(st.SplitKeys), func(first shard.ID, err error) {
		if err != nil {
			end(shard.Descriptor{}, err)
			return
		}
		split := shard.SplitRequest{Shard: st.Shard, Epoch: st.Epoch, Keys: st.SplitKeys, Child: first, Mergeable: st.SplitReason != placement.SplitInitially}
		d.cluster.SplitShard(st.Leader, split, func(after []shard.Descriptor, err error) {
			if err != nil || len(after) == 0 {
				end(shard.Descriptor{}, err)
				return
			}
			d.submit(run, func() { d.addChildren(st, after[1:]) })
			end(after[0], nil)
		})
	})
}

// addChildren adds the children of a split, with equal parts of their parent's load. Their leaders' own
// rates begin at zero, and would make leaders move. Most often the parent's leader leads the children as
// well; the next report corrects that.
func (d *Driver) addChildren(st *placement.Step, children []shard.Descriptor) {
	parent := d.shards.byID[st.Shard]
	if parent == nil {
		return
	}
	now := max(d.env.Now(), 1)
	d.eventSeq++
	for i := range children {
		s, added := d.shards.get(&children[i])
		if added {
			s.Leader, s.lastSeen, s.steps.endedSeq = st.Leader, now, d.eventSeq
			s.Snapshot.Measuring = true
			d.shards.sortLast()
		}
		s.Load, s.FromLoadSplit = parent.Load.Divided(1+len(children)), st.SplitReason == placement.SplitByLoad
		s.loads.leaderAt, s.loads.updatedAt = now, now
		if st.ChildRelocation != nil {
			s.Relocation, s.relocating = st.ChildRelocation, relocationProgress{epoch: s.Descriptor.Epoch, changedAt: now}
		}
	}
	if st.SplitReason == placement.SplitByLoad {
		d.nodes.get(st.Leader).loadMovedAt = now
		if st.ChildRelocation != nil {
			d.nodes.get(st.ChildRelocation.Leader).loadMovedAt = now
		}
	}
}

// endStep processes the end of the step in flight. Then it begins the shard's next step, and
// deferred steps of other shards.
func (d *Driver) endStep(s *shardState, after shard.Descriptor, err error) {
	st := s.InFlight
	s.InFlight = nil
	d.eventSeq++
	s.steps.endedSeq = d.eventSeq
	d.plan.Finish(st, err == nil)
	if err != nil {
		d.stepFailed(s, st, err)
	} else {
		d.log.debug("placement step done", "step", st)
		s.steps.failures, s.steps.retryAt, s.InBackoff, s.steps.failure = 0, 0, false, ""
		s.applyStep(st, after)
		if st.Kind == placement.Merge {
			d.merged(s, st)
		}
		d.beginNextStep(s)
		// A decision begins only Limits.StepsMax transfers. With one for each poll, thousands would take many minutes.
		if st.Kind == placement.TransferLeader && d.shards.weight() > 1 {
			d.decideWithin(transferPause * time.Duration(d.shards.weight()))
		}
	}
	d.beginDeferredSteps()
	if d.plan.WaitsForLearners(&s.Shard) {
		d.pollWithin(catchUpPollInterval)
	}
	if st.SplitReason == placement.SplitInitially || st.SplitReason == placement.SplitByPin {
		// The next wave, or the moves, wait for the children's leaders.
		d.poll.nextFull = true
		d.pollWithin(catchUpPollInterval)
	}
}

// applyStep changes what is known of the shard as the step did. after is its descriptor, without
// an ID if that is not known.
func (s *shardState) applyStep(st *placement.Step, after shard.Descriptor) {
	switch st.Kind {
	case placement.TransferLeader:
		// Progress is what the old leader knew; it does not hold for the new one.
		s.Leader, s.UpReplicated, s.Progress = st.Node, false, nil
		return
	case placement.LeaveJoint:
		s.UpReplicated = true
	case placement.Split:
		// addChildren adds the other parts.
		parts := 1 + len(st.SplitKeys)
		s.SplitKey, s.Bytes, s.Load = nil, s.Bytes/uint64(parts), s.Load.Divided(parts)
		s.Crossings = crossing.Report{}
		s.Snapshot = placement.SnapshotSize{Measuring: true}
	}
	if after.ID != s.Descriptor.ID && (st.Kind == placement.Split || st.Kind == placement.Merge) {
		return
	}
	if after.ID != s.Descriptor.ID {
		m := st.Membership()
		var err error
		if after, err = m.Apply(&s.Descriptor); err != nil {
			return // the next report has the descriptor
		}
	}
	if after.Epoch.Newer(s.Descriptor.Epoch) {
		s.Descriptor = after
	}
}

// stepFailed starts the shard's backoff. If the error carries a newer descriptor of the shard,
// that replaces the last reported one.
func (d *Driver) stepFailed(s *shardState, st *placement.Step, err error) {
	s.steps.failures++
	s.steps.failure = err.Error()
	if st.Relocation != nil && s.Relocation == st.Relocation {
		s.Relocation = nil // it has not begun
	}
	if st.Kind == placement.Merge {
		d.mergeFailed(s, err)
	}
	pause := retry.Backoff{Min: stepBackoffMin, Max: stepBackoffMax}.Pause(s.steps.failures - 1)
	s.steps.retryAt, s.InBackoff = d.env.Now()+retry.Jitter(pause, d.env.Uint64()), true
	var wrong *shard.WrongShardError
	if errors.As(err, &wrong) {
		for i := range wrong.Descriptors {
			if newer := &wrong.Descriptors[i]; newer.ID == s.Descriptor.ID && newer.Epoch.Newer(s.Descriptor.Epoch) {
				s.Descriptor = *newer
			}
		}
	}
	d.log.warn("a placement step failed; replanning after a backoff", "step", st.LogText(), "failures", s.steps.failures, "err", err)
}

// abandonStep gives up on a step whose answer never arrived. The caller makes a new plan, without
// it.
func (d *Driver) abandonStep(s *shardState) {
	st := s.InFlight
	s.InFlight = nil
	d.stepFailed(s, st, shard.ErrUndetermined)
}

// beginNextStep begins the step that the shard needs now, or defers it.
func (d *Driver) beginNextStep(s *shardState) {
	if d.plan.AtStepLimit() {
		s.steps.deferred = true
		d.deferred = append(d.deferred, s)
		return
	}
	if st, ok := d.plan.Next(&s.Shard); ok {
		d.plan.Begin(&st)
		d.beginStep(s, &st)
	}
}

// beginDeferredSteps begins steps of deferred shards until the limit on steps is reached.
func (d *Driver) beginDeferredSteps() {
	for len(d.deferred) > 0 && !d.plan.AtStepLimit() {
		s := d.deferred[0]
		d.deferred = d.deferred[1:]
		s.steps.deferred = false
		d.beginNextStep(s)
	}
}
