package admin

import (
	"context"
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

// ExplainPlacement merges the reasons of the placement driver with the nodes' reports.
func (s *Service) ExplainPlacement(ctx context.Context, q *pb.ExplainPlacementRequest) (*pb.ExplainPlacementResponse, error) {
	query := node.ReportQuery{Placement: true}
	switch {
	case q.Shard != 0:
		query = replicasOfShards(shard.ID(q.Shard))
	case q.Node != 0:
		query = allShards
	}
	query.ExplainShard, query.ExplainNode = shard.ID(q.Shard), shard.NodeID(q.Node)
	v, err := s.view(ctx, query)
	if err != nil {
		return nil, err
	}
	var lines []string
	switch {
	case q.Shard != 0:
		lines, err = v.explainShard(q.Shard)
	case q.Node != 0:
		lines, err = v.explainNode(q.Node)
	default:
		lines = v.explainAll()
	}
	if err != nil {
		return nil, err
	}
	r := &pb.ExplainPlacementResponse{Lines: lines, Running: v.placement() != nil}
	if q.Shard == 0 && q.Node == 0 {
		r.Shards, r.Pins = v.placement().GetShards(), v.placement().GetPins()
	}
	return r, nil
}

const placementNotRunning = "placement is not running: the meta shard has no leader, or its new leader has not inspected the cluster yet"

func (v *clusterView) explainAll() []string {
	p := v.placement()
	if p == nil {
		return []string{placementNotRunning}
	}
	var lines []string
	if p.Paused {
		lines = append(lines, "placement is paused: only operations that you start manually run; run `kiloraft placement resume`")
	}
	for _, info := range p.Pins {
		if info.UnmetShards > 0 {
			subject := pins.FromProto(info.Pin).Subject()
			lines = append(lines, fmt.Sprintf("the pin of %s is %s", subject, pins.StatusText(info)))
		}
	}
	for _, note := range p.Shards {
		lines = append(lines, fmt.Sprintf("shard %d: %s", note.Id, note.Text))
	}
	if len(p.Shards) == 0 {
		lines = append(lines, "no shard needs a change")
	}
	return lines
}

func (v *clusterView) explainShard(id uint64) ([]string, error) {
	sh, err := v.shard(id)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, m := range sh.Descriptor_.Replicas {
		line := fmt.Sprintf("replica %d on node %d: %v", m.Id, m.Node, shard.Role(m.Role))
		if m.Node == sh.LeaderNode {
			line += ", leads"
		}
		if v.reports[m.Node] == nil {
			line += ", its node is unreachable"
		} else if state := v.states[m.Node]; state != shard.Serving {
			line += ", its node is " + state.String()
		}
		lines = append(lines, line)
	}
	p := v.placement()
	if p == nil {
		return append(lines, placementNotRunning), nil
	}
	noted := false
	for _, note := range p.Shards {
		noted = noted || note.Id == id
		if note.Id == id && len(p.Explained) == 0 {
			lines = append(lines, note.Text)
		}
	}
	if !noted {
		lines = append(lines, "needs no change")
	}
	return append(lines, p.Explained...), nil
}

func (v *clusterView) explainNode(id uint64) ([]string, error) {
	if v.nodes[id] == nil {
		return nil, unknownNodeError(id)
	}
	p := v.placement()
	if p == nil {
		return []string{placementNotRunning}, nil
	}
	for _, n := range p.Nodes {
		if n.Id != id {
			continue
		}
		lines := []string{fmt.Sprintf("%s, with %s, of which it leads %d", n.State, words.PlainPlural(n.Replicas, "replica"), n.Leaders)}
		if !n.Live {
			lines = append(lines, silentText(n, p))
		}
		lines = append(lines, p.Explained...)
		shards := v.shardsByID()
		for _, note := range p.Shards {
			if sh := shards[note.Id]; sh != nil && replicaOn(sh, id) != nil {
				lines = append(lines, fmt.Sprintf("shard %d: %s", note.Id, note.Text))
			}
		}
		return lines, nil
	}
	return []string{"placement does not know this node yet"}, nil
}
