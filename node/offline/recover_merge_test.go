package offline

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/raftgroup/raftgrouptest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// mergingStore is the store of openTestStore with shard 3 as the right neighbour of shard 2.
type mergingStore struct {
	t           *testing.T
	e           *storage.Engine
	env         env.Env
	left, right storage.ReplicaState
	// The commands of a merge of the two.
	begin, freeze, commit, abort, thaw, end shard.Command
}

// openMergingStore returns a store that has applied nothing of the merge.
func openMergingStore(t *testing.T) *mergingStore {
	s := &mergingStore{t: t}
	s.e, s.env = openTestStore(t)
	s.left, s.right = stateOf(t, s.e, 2), stateOf(t, s.e, 2)
	left, right := &s.left.Descriptor, &s.right.Descriptor
	right.ID, right.Mergeable, right.Span.Start, left.Span.End = 3, true, []byte("\x02m"), []byte("\x02m")
	s.begin = shard.NewMerge(left, right)
	s.begin.Kind = shard.KindBeginMerge
	open := s.after(left, s.begin)
	s.freeze, s.abort = open.MergeStep(shard.KindFreeze), open.MergeStep(shard.KindAbortMerge)
	s.thaw, s.end = open.MergeStep(shard.KindThaw), open.MergeStep(shard.KindEndMerge)
	s.abort.Key, s.end.Key = left.Span.Start, left.Span.Start
	s.commit = shard.Command{Kind: shard.KindCommitMerge, Key: left.Span.Start, Merge: &shard.MergeCommand{ID: open.Merge.ID, Right: s.after(right, s.freeze)}}
	return s
}

func (s *mergingStore) after(d *shard.Descriptor, c shard.Command) shard.Descriptor {
	next, err := d.AfterMergeCommand(&c)
	if err != nil {
		s.t.Fatal(err)
	}
	return next
}

// write writes a replica that has applied some commands, and has others in its log.
func (s *mergingStore) write(state storage.ReplicaState, applied []shard.Command, unapplied ...shard.Command) {
	for _, c := range applied {
		state.Descriptor = s.after(&state.Descriptor, c)
	}
	b := s.e.NewBatch()
	b.PutInitialReplica(2, &state)
	waitDurable(s.t, func(done func()) error { return s.e.CommitSync(b, 0, done) })
	log, err := s.e.OpenLog(state.Descriptor.ID, 2)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Release()
	w := &unappliedLog{raftgrouptest.NewTail(log, 2), 1}
	w.appendCommands(unapplied...)
	b = s.e.NewBatch()
	if err := w.Stage(b, 10); err != nil {
		s.t.Fatal(err)
	}
	waitDurable(s.t, func(done func()) error { return s.e.CommitSync(b, 0, done) })
}

// writeReady writes the two replicas of a node that is ready, with more commands in the left one's log.
func (s *mergingStore) writeReady(unapplied ...shard.Command) {
	s.write(s.left, []shard.Command{s.begin}, unapplied...)
	s.write(s.right, []shard.Command{s.freeze})
}

// plans returns those of the user shards.
func (s *mergingStore) plans() []Recovery {
	plans, err := PlanRecovery(s.e, s.env, []shard.NodeID{1, 3})
	if err != nil {
		s.t.Fatal(err)
	}
	return plans[1:]
}

func (s *mergingStore) mustRefuse(plans []Recovery, says string) {
	s.t.Helper()
	if err := Recover(s.e, plans, func() { s.t.Error("the recovery was carried out") }); err == nil || !strings.Contains(err.Error(), says) {
		s.t.Errorf("%v, want %q", err, says)
	}
}

func TestRecoveryAbortsAMerge(t *testing.T) {
	s := openMergingStore(t)
	s.writeReady()
	plans := s.plans()
	s.mustRefuse(plans[:1], "shard 2 cannot be recovered without shard 3")
	s.mustRefuse(plans[1:], "shard 3 cannot be recovered without shard 2")
	waitDurable(t, func(done func()) error { return Recover(s.e, plans, done) })
	if left, right := stateOf(t, s.e, 2).Descriptor, stateOf(t, s.e, 3).Descriptor; left.Merge.Phase != shard.MergeAborted || right.Merge != (shard.Merge{}) || !right.Mergeable {
		t.Errorf("recovered %+v and %+v", left, right)
	}
}

func TestRecoveryRefusesAnUnappliedCommit(t *testing.T) {
	s := openMergingStore(t)
	s.writeReady(s.commit)
	s.mustRefuse(s.plans(), "entry 11 of its log merges shard 3 into it")

	s = openMergingStore(t)
	s.writeReady(s.abort, s.commit)
	if err := s.plans()[0].Refusal(); err != nil {
		t.Errorf("a commit after the abort: %v", err)
	}
}

// The steps of a merge change the epoch that a later split names.
func TestRecoveryFindsASplitAfterAnAbortedMerge(t *testing.T) {
	split := func(key string, confVersion uint64) shard.Command {
		return shard.Command{Kind: shard.KindSplit, Key: []byte(key), ConfVersion: confVersion, Child: 9}
	}
	for _, c := range []struct {
		name        string
		left, right uint64 // the ConfVersions that their splits name
		found       bool
	}{
		{"after the thaw", 4, 3, true},
		{"after a freeze that a transaction has refused", 4, 2, true},
		{"from before the merge", 1, 1, false},
	} {
		s := openMergingStore(t)
		s.write(s.left, nil, s.begin, s.abort, s.end, split("\x02c", c.left))
		s.write(s.right, nil, s.freeze, s.thaw, split("\x02p", c.right))
		for _, p := range s.plans() {
			if (p.UnappliedSplit != nil) != c.found {
				t.Errorf("%s: shard %d has the split %+v", c.name, p.Before.ID, p.UnappliedSplit)
			}
		}
	}
}

// The records of an absorbed replica may still be in the store. Recovered, it would serve the left shard's keys.
func TestRecoveryLeavesOutAnAbsorbedReplica(t *testing.T) {
	s := openMergingStore(t)
	s.writeReady()
	b := s.e.NewBatch()
	if err := s.e.StageMerge(b, &s.commit.Merge.Right); err != nil {
		t.Fatal(err)
	}
	waitDurable(t, func(done func()) error { return s.e.CommitSync(b, 0, done) })
	s.write(s.left, []shard.Command{s.begin, s.commit})
	if plans := s.plans(); len(plans) != 1 || plans[0].Before.ID != 2 || plans[0].MergesWith != 0 {
		t.Errorf("the plans are %+v", plans)
	}
}
