package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
)

// Rule is a reason to refuse a recovery or a restore.
type Rule int

const (
	MajorityMayRemain Rule = iota // a named shard may not need a recovery; Request.Force overrides it
	NoReplica                     // the store lacks a named shard
	NothingLost                   // no shard of the store has lost its majority
	LostNodeRuns                  // a node that is declared lost runs; Request.Force overrides it
	StoreLacksSplit               // the store has a shard as it was before a split or merge, or within a restore, or half a merge is named; see Shard.Refusal. With Request.Force the cluster is not asked
	LossUnproven                  // the lost nodes may run at other addresses; see Plan.Doubt
	OtherCluster                  // the copy to restore is of another cluster
)

// Refusal is the error of a rule. Nothing was changed.
type Refusal struct {
	Rule Rule
	// Shards are those to name in the next Request: the one to force after MajorityMayRemain, and those that
	// can be recovered after StoreLacksSplit.
	Shards []shard.ID
	text   string
}

func (r *Refusal) Error() string { return r.text }

func refuse(rule Rule, shards []shard.ID, format string, args ...any) error {
	return &Refusal{Rule: rule, Shards: shards, text: fmt.Sprintf(format, args...)}
}

// selectShards returns the shards that a request names, or all that have lost their majority.
func selectShards(all []offline.Recovery, request Request) (selected []Shard, err error) {
	for _, p := range all {
		switch named := slices.Contains(request.Shards, p.Before.ID); {
		case len(request.Shards) > 0 && !named:
		case !p.MajorityRemains || request.Force:
			selected = append(selected, Shard{p, p.Refusal()})
		case named:
			return nil, refuse(MajorityMayRemain, []shard.ID{p.Before.ID}, "shard %d may still have quorum: its replicas on nodes %s are not listed as lost",
				p.Before.ID, describe.Replicas(append(slices.Clone(p.Others), p.Old)))
		}
	}
	for _, id := range request.Shards {
		if !slices.ContainsFunc(selected, func(s Shard) bool { return s.Before.ID == id }) {
			return nil, refuse(NoReplica, nil, "the store has no replica of shard %d that could be recovered", id)
		}
	}
	if len(selected) == 0 {
		return nil, refuse(NothingLost, nil, "none of the %s in the store has lost quorum with the loss of these nodes", words.Plural(len(all), "shard"))
	}
	return selected, nil
}

// refuseRunningNodes refuses to give up what a node has that runs.
func refuseRunningNodes(found NodeSearch) error {
	if len(found.Running) == 0 {
		return nil
	}
	return refuse(LostNodeRuns, nil, "%s. A running node is not lost, and a recovery would discard its data. Restart this node, with --join if "+
		"addresses have changed", strings.Join(found.Running, "; "))
}

// refuseEarlierVersions sets the refusal of each shard that the cluster has split or merged since. The directory
// would never accept what is recovered, and the shard's keys would be out of reach for good.
func refuseEarlierVersions(shards []Shard, known []*pb.ShardInfo) {
	for _, k := range known {
		d := k.GetDescriptor_()
		later := shard.Descriptor{ID: shard.ID(d.GetId()), Span: shard.Span{Start: d.GetStart(), End: d.GetEnd()},
			Epoch: shard.Epoch{Version: d.GetEpoch().GetVersion(), ConfVersion: d.GetEpoch().GetConfVersion()}}
		for i := range shards {
			if s := &shards[i]; s.Refusal == nil {
				s.Refusal = refusalBy(&later, &s.Before)
			}
		}
	}
}

// refusalBy returns why a descriptor that the cluster knows rules out the recovery of a shard, or nil.
func refusalBy(known, stored *shard.Descriptor) error {
	if known.Absorbed(stored) {
		return fmt.Errorf("shard %d cannot be recovered from this store: the cluster has merged it since, and its keys begin in shard %d; "+
			"recover that shard from a store where its epoch has version %d", stored.ID, known.ID, known.Epoch.Version)
	}
	if known.ID != stored.ID || known.Epoch.Version <= stored.Epoch.Version {
		return nil
	}
	change := "split it"
	if bytes.Compare(known.Span.End, stored.Span.End) > 0 {
		change = "merged its neighbour into it"
	}
	return fmt.Errorf("shard %d cannot be recovered from this store: the cluster has %s since, and clients would not find it; "+
		"recover it from a store where its epoch has version %d, which is %d here", stored.ID, change, known.Epoch.Version, stored.Epoch.Version)
}

// refuseHalvesOfMerges sets the refusal of each shard that is being merged with one which is refused or not selected.
func refuseHalvesOfMerges(shards []Shard) {
	var recoverable []offline.Recovery
	for _, s := range shards {
		if s.Refusal == nil {
			recoverable = append(recoverable, s.Recovery)
		}
	}
	for i := range shards {
		if s := &shards[i]; s.Refusal == nil {
			s.Refusal = s.RefusalAmong(recoverable)
		}
	}
}

// refuseInPart refuses all shards if one of them cannot be recovered from this store.
func refuseInPart(shards []Shard) error {
	var refusals []error
	var others []shard.ID
	for _, s := range shards {
		if s.Refusal != nil {
			refusals = append(refusals, s.Refusal)
		} else {
			others = append(others, s.Before.ID)
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	return refuse(StoreLacksSplit, others, "%v", errors.Join(refusals...))
}

// doubtLoss returns why a search does not prove the loss, or "". If no other node of the cluster answers, a lost
// node that has moved to an address unknown here looks like a destroyed one.
func doubtLoss(found NodeSearch) string {
	if len(found.Silent) == 0 || len(found.Others) > 0 {
		return ""
	}
	return fmt.Sprintf("cannot reach %s. That does not prove a loss: a node may be running at a new address. If one of "+
		"their disks still exists, start that node and this one with --join instead, which loses no data", words.Join(found.Silent, "and"))
}
