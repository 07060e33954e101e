package offline

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// A shard whose majority of voters is lost for good is recovered from one replica that
// remains, offline, on the stopped store of its node. That replica becomes the only voter
// of a new descriptor and commits the log that it has. The command is `kiloraft debug recover`.
//
// The lost replicas may come back. Three things keep them from undoing the recovery:
//
//   - The new descriptor does not list them, and its next replica ID is above theirs. That proves
//     that they were removed. This node tells them so as soon as it hears from them. Their nodes set
//     the store aside and delete them. The next ID jumps far ahead, so the proof covers replicas that
//     were added without this one knowing, and shows that it was a recovery.
//   - The remaining replica gets a new ID. Votes and acknowledgements under the old ID count no
//     longer, and messages to the old ID reach no replica.
//   - The epoch's confVersion jumps far ahead. The directory and all clients take the new
//     descriptor for the later one, and membership changes that wait in the log are refused.
//
// The epoch's version must stay. Writes that wait in the log name it, and some of them may
// have been acknowledged. Therefore a replica whose log has an unapplied split or merge is not
// recovered (recover_unapplied.go). A merge that is under way is aborted (recover_merge.go).
//
// The jump is random. If an operator recovers a shard from two stores by mistake, one of them has
// the higher IDs, and the other finds there the proof of its removal. With equal jumps each would
// remove the other. The jump is a multiple of twice the smallest gap, so that there is such a gap
// between the two as well: the one that is removed may have acknowledged writes since, and is set
// aside.
//
// The remaining replica may lack a split. Then the recovered shard covers the keys of the split's child
// again. The child's replicas are removed, too, as soon as the cluster sees them
// (placement/driver/given_up.go).
//
// Nothing protects against lost nodes that come back and reach each other, but not this
// node: two of three are a majority of the old configuration and continue. Only the operator
// can know that they are gone for good.

// recoveredRevisions is the jump of the revision oracle's upper bound when the meta shard is
// recovered: more than can have been allocated while a replica lagged.
const recoveredRevisions = 1 << 40

// Recovery is the plan for one shard: what there is, and what Recover makes of it.
type Recovery struct {
	Before, After shard.Descriptor
	Old           shard.Replica // the replica that remains
	New           shard.ReplicaID

	Applied, AppliedTerm uint64
	Committed            uint64 // as far as the replica knows
	Last, LastTerm       uint64 // last entry of the log
	LastRevision         shard.Revision

	// Lost are the replicas on lost nodes. Others are on nodes that were not declared
	// lost. All of them are removed.
	Lost, Others []shard.Replica
	// MajorityRemains: this replica and Others are a majority, so the shard needs no recovery.
	MajorityRemains bool
	// UnappliedSplit is a split in the log that is not applied, or nil. Recover refuses a plan
	// that has one.
	UnappliedSplit *UnappliedSplit
	// UnappliedMerge is the same for the commit of a merge.
	UnappliedMerge *UnappliedMerge
	// MergesWith is the other shard of a merge that this store's replicas could still commit, or 0. Recover refuses
	// one of the two plans without the other.
	MergesWith shard.ID
	// Restoring: a restore has begun in the replica, and its log lacks the end. Recover refuses the plan.
	Restoring bool
	// Differs: a consistency check has put the replica's data in doubt. As the only voter it is trusted again.
	Differs bool
}

// PlanRecovery returns a plan for each shard that has a replica in the store, given the
// nodes that are lost for good. It changes nothing.
func PlanRecovery(e *storage.Engine, environment env.Env, lost []shard.NodeID) ([]Recovery, error) {
	id, ok, err := e.Identity()
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return nil, join.ErrNoIdentity
	case slices.Contains(lost, id.Node):
		return nil, &shard.InvalidError{Field: "lost node", Reason: fmt.Sprintf("%d is the node whose store this is", id.Node)}
	}
	replicas, err := e.Replicas()
	if err != nil {
		return nil, err
	}
	record, err := e.Quarantine()
	if err != nil {
		return nil, err
	}
	doubted, err := quarantine.Decode(record)
	if err != nil {
		return nil, fmt.Errorf("the record of the spans in quarantine: %w", err)
	}
	var plans []Recovery
	for _, r := range replicas {
		if !r.Initialized {
			continue // it has voted and has no data
		}
		p, err := planRecovery(e, environment, r, lost)
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", r.Shard, err)
		}
		p.Differs = doubted.Holds(p.Before.Span)
		plans = append(plans, p)
	}
	pairMerges(plans)
	return plans, nil
}

func planRecovery(e *storage.Engine, environment env.Env, r storage.ReplicaRecord, lost []shard.NodeID) (Recovery, error) {
	state, _, err := e.ReplicaState(r.Shard)
	if err != nil {
		return Recovery{}, err
	}
	d := state.Descriptor
	own, listed := d.Replica(r.Replica)
	if !listed {
		return Recovery{}, fmt.Errorf("its descriptor does not list replica %d, which is here: it was removed", r.Replica)
	}
	log, err := e.OpenLog(r.Shard, r.Replica)
	if err != nil {
		return Recovery{}, err
	}
	defer log.Release()
	hs := log.HardState()
	last, _ := log.LastIndex()
	lastTerm, err := log.Term(last)
	if err != nil {
		return Recovery{}, err
	}
	p := Recovery{Before: d, Old: own, Applied: state.Applied, AppliedTerm: state.AppliedTerm, Committed: max(hs.Commit, state.Applied),
		Last: last, LastTerm: lastTerm, LastRevision: state.LastRevision}
	unapplied, err := findUnappliedChanges(log, &state)
	if err != nil {
		return Recovery{}, err
	}
	p.UnappliedSplit, p.UnappliedMerge = unapplied.split, unapplied.merge
	if p.Restoring, err = staysRestoring(log, &state); err != nil {
		return Recovery{}, err
	}
	for _, o := range d.Replicas {
		switch {
		case o.ID == own.ID:
		case slices.Contains(lost, o.Node):
			p.Lost = append(p.Lost, o)
		default:
			p.Others = append(p.Others, o)
		}
	}
	remains := func(n shard.NodeID) bool { return n == own.Node || !slices.Contains(lost, n) }
	p.MajorityRemains = rollcall.IsQuorum(&d, remains)
	p.After = d.Clone()
	p.After.Merge = recoveredMerge(d.Merge)
	// Twice, because this replica may lack some of the changes that count.
	jump := 2 * shard.RecoveryJump * (1 + environment.Uint64()%shard.RecoveryJump)
	p.New = d.NextReplica + shard.ReplicaID(jump)
	p.After.NextReplica = p.New + 1
	p.After.Epoch.ConfVersion += jump
	p.After.Replicas = []shard.Replica{{ID: p.New, Node: own.Node, Role: shard.Voter}}
	return p, nil
}

// Recover carries out plans that PlanRecovery made from the same engine: all of them or none.
// done is called once the result is durable. A plan with a Refusal is an error.
func Recover(e *storage.Engine, plans []Recovery, done func()) error {
	for i := range plans {
		if err := cmp.Or(plans[i].Refusal(), plans[i].RefusalAmong(plans)); err != nil {
			return err
		}
	}
	b := e.NewBatch()
	// The store may be from a backup. A lost node that turns up must not refuse it.
	if _, err := stageAcceptLoss(e, b); err != nil {
		b.Close()
		return err
	}
	for i := range plans {
		p := &plans[i]
		if err := e.StageRecovery(b, p.Old.ID, p.New, p.After); err != nil {
			b.Close()
			return fmt.Errorf("shard %d: %w", p.Before.ID, err)
		}
		if p.Before.ID == shard.MetaID {
			if err := stageMetaRecovery(e, b); err != nil {
				b.Close()
				return err
			}
		}
	}
	return e.CommitSync(b, 0, done)
}

// stageMetaRecovery advances the counters and the revision bound of the meta shard above
// everything that may have been allocated without this replica knowing. The compacted revision goes
// there, too: the replica may have missed compactions that other shards' GC thresholds have followed.
func stageMetaRecovery(e *storage.Engine, b *storage.Batch) error {
	v := e.NewView()
	defer v.Close()
	get := func(key []byte) ([]byte, error) {
		value, _, _, err := v.Get(key, shard.MaxRevision)
		return slices.Clone(value), err
	}
	counters, err := catalog.RecoveredCounters(get)
	if err != nil {
		return fmt.Errorf("the meta shard's counters: %w", err)
	}
	for _, w := range counters {
		b.PutUnversioned(w.Key, w.Value)
	}
	if err := stagePolicyRecovery(e, b, get); err != nil {
		return err
	}
	if err := stageLimitsRecovery(e, b, get); err != nil {
		return err
	}
	value, err := get(revision.RecordKey())
	if err != nil {
		return err
	}
	record, err := revision.DecodeRecord(value)
	if err != nil {
		return err
	}
	last := record.Bound
	replicas, err := e.Replicas()
	if err != nil {
		return err
	}
	for _, r := range replicas {
		state, _, err := e.ReplicaState(r.Shard)
		if err != nil {
			return err
		}
		last = max(last, state.LastRevision)
	}
	last += recoveredRevisions
	b.PutUnversioned(revision.RecordKey(), revision.Record{Bound: last, Compacted: last, Role: record.Role}.Encode())
	if value, err := get(revision.CutoffsKey()); err == nil && len(value) > 0 { // without a record all that is compacted counts as requested
		cutoffs, _ := revision.DecodeCutoffs(value)
		cutoffs.Requested, cutoffs.Restored = last, min(cutoffs.Restored, last)
		b.PutUnversioned(revision.CutoffsKey(), revision.EncodeCutoffs(cutoffs))
	}
	return nil
}
