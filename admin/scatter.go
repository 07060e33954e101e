package admin

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// operationsAtOnce bounds the operations that are recorded at the same time.
const operationsAtOnce = 16

// ScatterShards chooses random nodes for shards and records an operation for each that moves.
func (s *Service) ScatterShards(ctx context.Context, q *pb.ScatterShardsRequest) (*pb.ScatterShardsResponse, error) {
	v, err := s.view(ctx, allShards)
	if err != nil {
		return nil, err
	}
	r, spots, err := v.scatter(q.Shard, rand.IntN)
	if err != nil {
		return nil, err
	}
	s.beginScatter(ctx, spots, q.DryRun, r)
	if q.Shard != 0 && len(r.Refused) > 0 {
		return nil, invalidf("shard", "%s", r.Refused[0].Text)
	}
	return r, nil
}

// scatter returns the shards that are to move, with their new nodes, and those that cannot move.
// id 0: all user shards. intN returns random numbers, like rand.IntN.
func (v *clusterView) scatter(id uint64, intN func(int) int) (*pb.ScatterShardsResponse, []placement.ScatterTarget, error) {
	whole := v.placementView()
	chosen := slices.DeleteFunc(slices.Clone(whole.Shards), func(sh *placement.Shard) bool {
		return uint64(sh.Descriptor.ID) != id && (id != 0 || sh.Descriptor.ID == shard.MetaID)
	})
	r, spots := scatterShards(placement.NewPlan(whole, v.limits()), chosen, intN)
	switch {
	case len(chosen) == 0 && id != 0:
		if _, err := v.shard(id); err != nil {
			return nil, nil, err
		}
		return nil, nil, invalidf("shard", "%d cannot be scattered now: its reported state is inconsistent; try again", id)
	case len(r.Refused) > 0 && id != 0:
		return nil, nil, invalidf("shard", "%d cannot be scattered now: %s", id, r.Refused[0].Text)
	}
	return r, spots, nil
}

// scatterShards is scatter for some shards of a plan.
func scatterShards(
	p *placement.Plan, shards []*placement.Shard, intN func(int) int,
) (*pb.ScatterShardsResponse, []placement.ScatterTarget) {
	r := &pb.ScatterShardsResponse{}
	byID := map[shard.ID]*placement.Shard{}
	for _, sh := range shards {
		byID[sh.Descriptor.ID] = sh
		if why := p.ScatterRefusal(sh); why != "" {
			r.Refused = append(r.Refused, &pb.PlacementNote{Id: uint64(sh.Descriptor.ID), Text: why})
		}
	}
	isMet := func(spot placement.ScatterTarget) bool { return spot.IsMet(byID[spot.Shard]) }
	return r, slices.DeleteFunc(p.Scatter(shards, intN), isMet)
}

// placementView converts the view to the input of placement. It leaves out shards whose
// descriptor does not decode.
func (v *clusterView) placementView() placement.View {
	out := placement.View{Nodes: v.placementNodes(), Paused: v.placement().GetPaused()}
	out.Pins, out.PinsBind = v.reportedPins(), v.pinsBind()
	for _, sh := range v.shards() {
		d, err := api.ToDescriptor(sh.Descriptor_)
		if err != nil {
			continue
		}
		s := &placement.Shard{Descriptor: d, Leader: shard.NodeID(sh.LeaderNode), Bytes: sh.Bytes, Restoring: sh.Restoring}
		if leader := leaderReport(sh); leader != nil {
			s.Load = placement.Load{Reads: leader.ReadsPerSecond, Writes: leader.WritesPerSecond,
				ExtraReads: leader.ExtraReadsPerSecond}
			s.Commit = leader.Commit
			for _, p := range leader.Progress {
				s.Progress = append(s.Progress, placement.Progress{Replica: shard.ReplicaID(p.Replica), Match: p.Match, Active: p.Active, Snapshot: p.Snapshot})
			}
		}
		out.Shards = append(out.Shards, s)
	}
	return out
}

// placementNodes returns the nodes of placementView.
func (v *clusterView) placementNodes() (nodes []placement.Node) {
	driven := make(map[uint64]*pb.PlacementNode)
	for _, n := range v.placement().GetNodes() {
		driven[n.Id] = n
	}
	for id := range v.nodes {
		n := v.reports[id].GetNode()
		nodes = append(nodes, placement.Node{ID: shard.NodeID(id), Live: n != nil,
			Dead: n == nil && driven[id].GetDead(), State: v.states[id],
			Shrink:   slices.Contains(v.shrinking, id),
			Slow:     time.Duration(driven[id].GetSlowSeconds() * float64(time.Second)),
			Locality: v.locality(shard.NodeID(id)),
			Capacity: n.GetCapacityBytes(), Available: n.GetAvailableBytes(), StoreBytes: n.GetBytes()})
	}
	return nodes
}

// locality returns where a node is, also if it is silent.
func (v *clusterView) locality(id shard.NodeID) shard.Locality {
	return cmp.Or(shard.Locality(v.reports[uint64(id)].GetNode().GetLocality()), v.recordedLocalities[uint64(id)])
}

// votersWantedOn returns the number of voters that placement gives a shard if a number of nodes serve.
func (v *clusterView) votersWantedOn(sh *pb.ShardInfo, nodes int) int {
	d, err := api.ToDescriptor(sh.Descriptor_)
	if err != nil {
		return v.limits().VotersWanted(shard.ID(sh.Descriptor_.Id), nodes)
	}
	voting := slices.DeleteFunc(v.placementNodes(), func(n placement.Node) bool { return !v.mayVote(uint64(n.ID)) })
	p := placement.NewPlan(placement.View{Nodes: voting, Paused: v.placement().GetPaused(), Pins: v.reportedPins()},
		v.limits())
	return p.VotersWanted(&placement.Shard{Descriptor: d, Bytes: sh.Bytes}, nodes)
}

// limits returns the limits of placement.
func (v *clusterView) limits() placement.Limits {
	l := placement.Limits{FullSpace: int(v.placement().GetFullSpace()), LowSpace: int(v.placement().GetLowSpace())}
	return l.WithReplicas(v.replicasSetting())
}

// beginScatter adds the operations to r. Unless dryRun is set, it records them.
func (s *Service) beginScatter(
	ctx context.Context, spots []placement.ScatterTarget, dryRun bool, r *pb.ScatterShardsResponse,
) {
	records := make([]catalog.Operation, len(spots))
	for i, spot := range spots {
		records[i] = catalog.Operation{Shard: spot.Shard, Nodes: spot.Nodes}
		r.Operations = append(r.Operations, shardOperation(&records[i], nil))
	}
	if dryRun {
		return
	}
	begun, refused := s.beginOperations(ctx, records)
	r.Operations, r.Refused = begun, append(r.Refused, refused...)
	slices.SortFunc(r.Refused, func(a, b *pb.PlacementNote) int { return cmp.Compare(a.Id, b.Id) })
}

// beginOperations records operations, operationsAtOnce at a time. Both results keep their order.
func (s *Service) beginOperations(
	ctx context.Context, records []catalog.Operation,
) (begun []*pb.Operation, refused []*pb.PlacementNote) {
	var group errgroup.Group
	group.SetLimit(operationsAtOnce)
	recorded, failures := make([]catalog.Operation, len(records)), make([]error, len(records))
	for i, op := range records {
		op.Began = s.cfg.UnixNow()
		group.Go(func() error {
			begin := func(done func(catalog.Operation, error)) { s.cfg.Catalog.BeginOperation(op, done) }
			recorded[i], failures[i] = await.MetaWrite(ctx, begin)
			return nil
		})
	}
	_ = group.Wait() // the errors are in failures
	for i, err := range failures {
		if err != nil {
			refused = append(refused, &pb.PlacementNote{Id: uint64(records[i].Shard), Text: err.Error()})
		} else {
			begun = append(begun, shardOperation(&recorded[i], nil))
		}
	}
	return begun, refused
}
