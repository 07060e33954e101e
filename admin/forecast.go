package admin

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// forecastWaitsMax bounds the number of waiting shards that a forecast lists.
const forecastWaitsMax = 20

// forecast is the cluster as placement would see it after a request. It answers dry runs: they
// pass the same checks as the request itself, and then simulate what placement would decide, from
// the nodes' reports of that moment.
type forecast struct {
	placement.View
	limits placement.Limits
	byID   map[uint64]*pb.ShardInfo
}

// newForecast converts the view to the input of placement.
func (v *clusterView) newForecast() *forecast {
	return &forecast{View: v.placementView(), limits: v.limits(), byID: v.shardsByID()}
}

// shard returns the shard with an ID, or nil.
func (f *forecast) shard(id uint64) *placement.Shard {
	for _, s := range f.Shards {
		if uint64(s.Descriptor.ID) == id {
			return s
		}
	}
	return nil
}

func (f *forecast) setState(id shard.NodeID, state shard.NodeState) {
	for i := range f.Nodes {
		if f.Nodes[i].ID == id {
			f.Nodes[i].State = state
		}
	}
}

// run returns what placement would change about the given shards, and what they wait for.
func (f *forecast) run(shards []*placement.Shard) *pb.Forecast {
	before := make([]placement.Shard, len(shards))
	for i, s := range shards {
		before[i] = *s
	}
	p := placement.NewPlan(f.View, f.limits)
	p.Forecast(shards)
	out := &pb.Forecast{}
	for i, s := range shards {
		out.Changes = append(out.Changes, changes(&before[i], s, f.byID[uint64(s.Descriptor.ID)].GetBytes())...)
		if len(out.Waits) == forecastWaitsMax {
			continue
		}
		if text := pendingWork(p, s); text != "" {
			out.Waits = append(out.Waits, "shard "+s.Descriptor.ID.String()+": "+text)
		}
	}
	return out
}

// pendingWork returns what a shard needs and cannot get now, or "".
func pendingWork(p *placement.Plan, s *placement.Shard) string {
	if s.Relocation != nil {
		switch state, why := p.CheckRelocation(s); state {
		case placement.RelocationDone:
			return ""
		case placement.RelocationImpossible:
			return why
		}
	}
	return p.Explain(s)
}

// changes returns the difference between a shard before and after. A replica that is added
// and one that is removed are a move. bytes is the size of a replica.
func changes(before, after *placement.Shard, bytes uint64) (out []*pb.ForecastChange) {
	id := uint64(after.Descriptor.ID)
	if before.Leader != after.Leader {
		out = append(out, &pb.ForecastChange{Kind: kindTransfer, Shard: id, SourceNode: uint64(before.Leader), TargetNode: uint64(after.Leader)})
	}
	added, removed := nodesOnlyIn(&after.Descriptor, &before.Descriptor), nodesOnlyIn(&before.Descriptor, &after.Descriptor)
	for i := range max(len(added), len(removed)) {
		var source, target shard.NodeID
		if i < len(added) {
			target = added[i]
		}
		if i < len(removed) {
			source = removed[i]
		}
		out = append(out, replicaChange(after.Descriptor.ID, source, target, bytes))
	}
	return out
}

// replicaChange returns the change in which source loses a replica of the given size, and target gets one. Either may be 0.
func replicaChange(id shard.ID, source, target shard.NodeID, bytes uint64) *pb.ForecastChange {
	c := &pb.ForecastChange{Kind: kindMove, Shard: uint64(id), SourceNode: uint64(source), TargetNode: uint64(target), Bytes: bytes}
	switch {
	case target == 0:
		c.Kind, c.Bytes = kindRemove, 0
	case source == 0:
		c.Kind = kindAdd
	}
	return c
}

// nodesOnlyIn returns the nodes on which d has a replica and other has none.
func nodesOnlyIn(d, other *shard.Descriptor) (nodes []shard.NodeID) {
	for _, r := range d.Replicas {
		if _, there := other.ReplicaOn(r.Node); !there {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// forecastChange answers a dry run of ChangeReplicas.
func (v *clusterView) forecastChange(q *pb.ChangeReplicasRequest) *pb.Forecast {
	f := v.newForecast()
	s := f.shard(q.Shard)
	if s == nil {
		return &pb.Forecast{}
	}
	s.Relocation = &placement.Relocation{Source: shard.NodeID(q.SourceNode), Target: shard.NodeID(q.TargetNode)}
	return f.run([]*placement.Shard{s})
}

// forecastTransfer answers a dry run of TransferLeader.
func forecastTransfer(sh *pb.ShardInfo, to uint64) *pb.Forecast {
	switch sh.LeaderNode {
	case to:
		return &pb.Forecast{}
	case 0:
		return &pb.Forecast{Waits: []string{fmt.Sprintf("shard %d has no known leader that could transfer its leadership", sh.Descriptor_.Id)}}
	}
	return &pb.Forecast{Changes: []*pb.ForecastChange{{Kind: kindTransfer, Shard: sh.Descriptor_.Id, SourceNode: sh.LeaderNode, TargetNode: to}}}
}

// forecastState answers a dry run of a change of a node's state: what happens to its replicas
// or leaders.
func (v *clusterView) forecastState(id uint64, to shard.NodeState) *pb.Forecast {
	if to == shard.Serving {
		return &pb.Forecast{} // rebalancing brings leaders back later; which ones is not known
	}
	f := v.newForecast()
	f.setState(shard.NodeID(id), to)
	var concerned []*placement.Shard
	for _, s := range f.Shards {
		if _, there := s.Descriptor.ReplicaOn(shard.NodeID(id)); there && (to == shard.Decommissioning || uint64(s.Leader) == id) {
			concerned = append(concerned, s)
		}
	}
	return f.run(concerned)
}
