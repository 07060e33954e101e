package admin

// A drained node may be stopped at any moment, so each shard must keep its quorum without all drained nodes together.
//
// Two drains that run at the same time could both pass a check that comes before their writes. So a drain checks again
// after its write, and takes the write back if that fails. Of two drains, at least the one that has written last sees
// the other. If each sees the other, the earlier operation waits for the later one to be taken back.

import (
	"context"
	"fmt"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// DrainNode changes the node's record. Placement moves the leaders.
func (s *Service) DrainNode(ctx context.Context, q *pb.DrainNodeRequest) (*pb.OperationResponse, error) {
	if q.Undo {
		if err := s.refuseUndo(ctx, q.Node); err != nil {
			return nil, err
		}
		return s.setState(ctx, nil, q.Node, shard.Serving, q.DryRun)
	}
	v, err := s.viewForDrain(ctx, q.Node)
	if err != nil {
		return nil, err
	}
	r, err := s.setState(ctx, v, q.Node, shard.Draining, q.DryRun)
	if err != nil || q.DryRun || v.isDrained(q.Node) {
		return r, err
	}
	if _, err := s.viewForDrain(ctx, q.Node); err != nil {
		return nil, s.takeBackDrain(ctx, q.Node, err)
	}
	return r, nil
}

// viewForDrain returns a view in which a node can be drained, or the reason why it cannot.
func (s *Service) viewForDrain(ctx context.Context, id uint64) (*clusterView, error) {
	v, err := settledView(ctx, unheardWait, func() (*clusterView, error) { return s.view(ctx, allShards) },
		func(v *clusterView) bool { return v.metaSilent || v.dependsOnUnheard(id) || v.dependsOnLaterDrain(id) })
	if err != nil {
		return nil, err
	}
	return v, v.checkDrain(id)
}

// dependsOnLaterDrain reports whether a drained node cannot be stopped because of a drain that has begun after its own.
func (v *clusterView) dependsOnLaterDrain(id uint64) bool {
	_, missing := v.lostByStop(id)
	isLater := func(other uint64) bool { return v.drains[other] > v.drains[id] }
	return v.isDrained(id) && slices.ContainsFunc(missing, isLater)
}

// takeBackDrain ends a drain that was just recorded, also if its caller has left. It returns the refusal.
func (s *Service) takeBackDrain(ctx context.Context, id uint64, refusal error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.commandTimeout())
	defer cancel()
	err := s.refuseUndo(ctx, id)
	if err == nil {
		_, err = s.setState(ctx, nil, id, shard.Serving, false)
	}
	if err != nil {
		return fmt.Errorf("%w; node %d may still be drained: %v", refusal, id, err)
	}
	return refusal
}

// refuseUndo refuses to undo the drain of a node that is being decommissioned.
func (s *Service) refuseUndo(ctx context.Context, id uint64) error {
	nodes, err := await.Meta(ctx, s.cfg.Catalog.ListNodes)
	if err != nil {
		return err
	}
	for i := range nodes {
		if n := &nodes[i]; uint64(n.ID) == id && n.State == shard.Decommissioning {
			return invalidf("node", "%d is being decommissioned, not drained; "+
				"to cancel that, run `kiloraft ops cancel %d`", id, n.Operation)
		}
	}
	return nil
}
