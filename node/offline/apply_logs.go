package offline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// ApplyLogs applies the whole logs of all user shards to a copy of a store that was set aside.
// The last entries of a log may have been acknowledged without having been applied there. It is not
// for a store on which a node will run: entries that were never committed take effect, too, and the
// children of splits get no records.
//
// Values of a transaction that was acknowledged may still be in parts. They are written if the store has the
// decision. Likewise the keys of a large delete may still have their values. They are deleted.
func ApplyLogs(e *storage.Engine) error {
	replicas, err := e.Replicas()
	if err != nil {
		return err
	}
	decisions := make(map[shard.AttemptID]*shard.Decision)
	var withParts []storage.ReplicaState
	for _, r := range replicas {
		if !r.Initialized || r.Shard == shard.MetaID {
			continue
		}
		if err := applyLog(e, r, false); err != nil {
			return fmt.Errorf("log of shard %d: %w", r.Shard, err)
		}
		state, _, err := e.ReplicaState(r.Shard)
		if err != nil {
			return err
		}
		for _, d := range state.Decisions {
			decisions[d.Attempt] = d
		}
		if len(state.Parts) > 0 {
			withParts = append(withParts, state)
		}
	}
	for i := range withParts {
		if err := endParts(e, &withParts[i], decisions); err != nil {
			return fmt.Errorf("transactions of shard %d: %w", withParts[i].Descriptor.ID, err)
		}
	}
	return nil
}

// endParts ends the parts whose decision is known, in the order of their revisions.
func endParts(e *storage.Engine, s *storage.ReplicaState, decisions map[shard.AttemptID]*shard.Decision) error {
	var resolves []*shard.Command
	for _, p := range s.Parts {
		if d := decisions[p.Attempt()]; d != nil && !p.IsSweep() {
			resolves = append(resolves, d.Resolve(p.Prepare.RoutingKey()))
		}
	}
	slices.SortFunc(resolves, func(a, b *shard.Command) int { return cmp.Compare(a.Revision, b.Revision) })
	for _, c := range resolves {
		if err := applyAfterLog(e, s, c); err != nil {
			return err
		}
	}
	return finishSweeps(e, s)
}

// offlineStepKeys is the number of keys in one step of finishSweeps.
const offlineStepKeys = 10_000

// finishSweeps deletes the keys that the large deletes of a shard have not reached. They would look newer than the cluster's
// absent keys.
func finishSweeps(e *storage.Engine, s *storage.ReplicaState) error {
	for {
		i := slices.IndexFunc(s.Parts, (*shard.Part).IsSweep)
		if i < 0 {
			return nil
		}
		v := e.NewView()
		step, err := v.NextSweepStep(s.Parts[i], offlineStepKeys)
		if err := errors.Join(err, v.Close()); err != nil {
			return err
		}
		if err := applyAfterLog(e, s, &step); err != nil {
			return err
		}
	}
}

// applyAfterLog applies a command as if the last entry of the log had it: the applied index must not pass the log. It updates s.
// A refusal is an error.
func applyAfterLog(e *storage.Engine, s *storage.ReplicaState, c *shard.Command) error {
	before := *s
	before.Applied--
	a := logApplier{engine: e, machine: machine.New(&before, func() machine.Reader { return e.NewView() }),
		position: raftgroup.Position{Index: s.Applied, Term: s.AppliedTerm}, batch: e.NewBatch()}
	defer a.batch.Close()
	op := shard.AppendCommand(machine.AppendHeader(nil, machine.Header{EpochVersion: s.Descriptor.Epoch.Version}), c)
	res, err := a.machine.Apply(a.batch, a.position, op)
	if err != nil {
		return err
	}
	if err := cmp.Or(a.endEntry(), res.Err); err != nil {
		return err
	}
	*s = *a.machine.State()
	return nil
}

// applyLog applies a replica's whole log. forNode: see CommitLogs.
func applyLog(e *storage.Engine, r storage.ReplicaRecord, forNode bool) error {
	state, _, err := e.ReplicaState(r.Shard)
	if err != nil {
		return err
	}
	log, err := e.OpenLog(r.Shard, r.Replica)
	if err != nil {
		return err
	}
	defer log.Release()
	a := logApplier{engine: e, log: log, machine: machine.New(&state, func() machine.Reader { return e.NewView() })}
	err = raftgroup.WalkLog(log, state.Applied, func(index uint64, op []byte) error {
		if err := a.beginEntry(index); err != nil {
			return err
		}
		res, err := a.machine.Apply(a.batch, a.position, op)
		if err != nil || !forNode {
			return err
		}
		return a.stageOtherShard(&res, r.Replica)
	}, func(index uint64, change []byte) error {
		if err := a.beginEntry(index); err != nil {
			return err
		}
		if forNode && removes(change, &a.machine.State().Descriptor, r.Replica) {
			return nil
		}
		_, _, err := a.machine.ApplyMembership(a.position, change)
		return err
	})
	if err != nil {
		return err
	}
	return a.endEntry()
}

// logApplier commits each entry in a batch of its own.
type logApplier struct {
	engine   *storage.Engine
	log      *storage.Log
	machine  *machine.Machine
	position raftgroup.Position
	batch    *storage.Batch // of the entry at position; nil before the first one
}

// beginEntry is called for each part of an entry.
func (a *logApplier) beginEntry(index uint64) error {
	if a.position.Index == index {
		return nil
	}
	if err := a.endEntry(); err != nil {
		return err
	}
	term, err := a.log.Term(index)
	a.position, a.batch = raftgroup.Position{Index: index, Term: term}, a.engine.NewBatch()
	return err
}

func (a *logApplier) endEntry() error {
	if a.batch == nil {
		return nil
	}
	// The index of counts does not see these entries.
	if err := a.engine.DropCountRecords(a.machine.State().Descriptor.ID); err != nil {
		return err
	}
	if err := a.machine.EndApply(a.batch, a.position); err != nil {
		return err
	}
	a.batch.PutGCRecord(a.machine.State().Descriptor.ID, nil) // it knows nothing of these writes
	err := a.engine.Commit(a.batch)
	a.machine.Published()
	return err
}
