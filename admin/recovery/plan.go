package recovery

import (
	"context"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
)

// Store is the store of a stopped node. Offline implements it.
type Store interface {
	PlanRecovery(lost []shard.NodeID) ([]offline.Recovery, error)
	Recover(ctx context.Context, plans []offline.Recovery) error
}

// Cluster is whatever still runs of the store's cluster.
type Cluster interface {
	FindNodes(ctx context.Context, lost []shard.NodeID) (NodeSearch, error)
	// ListShards returns the shards that the nodes at addresses know.
	ListShards(ctx context.Context, addresses []string) ([]*pb.ShardInfo, error)
}

// NodeSearch is the result of a search for nodes that were declared lost.
type NodeSearch struct {
	// Running names the lost nodes that run, and where. A process that accepts connections and does
	// not say who it is counts too, unless another node was last known at its address: a node that
	// hangs does so, and so does one that expects a certificate.
	Running []string
	// Silent names the other lost nodes, with their last known addresses.
	Silent []string
	// Others are the addresses at which nodes of the cluster have answered that are not lost. They know
	// the addresses at which the lost nodes were last.
	Others []string
}

// Request is what an operator asks to recover.
type Request struct {
	Lost   []shard.NodeID // the nodes that are lost for good
	Shards []shard.ID     // empty: all that have lost their majority
	Force  bool           // recover Shards even if a majority may be left or a lost node runs, and do not ask the cluster for later splits and merges
}

// Plan is what a recovery would do.
type Plan struct {
	Shards []Shard
	// Doubt says why the loss of the nodes is not proven. If it is not empty, the operator has to confirm that their
	// disks are destroyed.
	Doubt string
	store Store
}

// Shard is the plan for one shard.
type Shard struct {
	offline.Recovery
	Refusal error // why the shard cannot be recovered from this store; nil if it can
}

// Prepare returns the plan for a request, and changes nothing. The error is a *Refusal, or one of store or cluster.
func Prepare(ctx context.Context, store Store, cluster Cluster, request Request) (*Plan, error) {
	request.Force = request.Force && len(request.Shards) > 0 // never all shards at once
	all, err := store.PlanRecovery(request.Lost)
	if err != nil {
		return nil, err
	}
	shards, err := selectShards(all, request)
	if err != nil {
		return nil, err
	}
	found, err := cluster.FindNodes(ctx, request.Lost)
	if err != nil {
		return nil, err
	}
	if err := refuseRunningNodes(found); err != nil && !request.Force {
		return nil, err
	}
	if len(found.Others) > 0 && !request.Force {
		known, err := cluster.ListShards(ctx, found.Others)
		if err != nil {
			return nil, err
		}
		refuseEarlierVersions(shards, known)
	}
	refuseHalvesOfMerges(shards)
	return &Plan{Shards: shards, Doubt: doubtLoss(found), store: store}, nil
}

// Check returns the *Refusal that Execute would return, or nil.
func (p *Plan) Check(destroyed bool) error {
	if err := refuseInPart(p.Shards); err != nil {
		return err
	}
	if p.Doubt != "" && !destroyed {
		return refuse(LossUnproven, nil, "%s", p.Doubt)
	}
	return nil
}

// Execute recovers all shards of the plan or none, and returns once that is durable. destroyed is the operator's word
// that the disks of the lost nodes no longer exist.
func (p *Plan) Execute(ctx context.Context, destroyed bool) error {
	if err := p.Check(destroyed); err != nil {
		return err
	}
	var plans []offline.Recovery
	for _, s := range p.Shards {
		plans = append(plans, s.Recovery)
	}
	return p.store.Recover(ctx, plans)
}
