package admin

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// TransferLeader transfers a shard's leadership to the replica on a node, and returns once that
// replica leads.
func (s *Service) TransferLeader(ctx context.Context, q *pb.TransferLeaderRequest) (*pb.TransferLeaderResponse, error) {
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	var sh *pb.ShardInfo // as last seen
	for first := true; ; first = false {
		v, err := s.view(ctx, replicasOfShards(shard.ID(q.Shard)))
		if ctx.Err() != nil && !first {
			return nil, transferTimedOut(sh, q.TargetNode)
		}
		if err != nil {
			return nil, err
		}
		var target shard.ReplicaID
		sh, target, err = v.checkTransfer(q, first)
		switch {
		case err != nil:
			return nil, err
		case q.DryRun:
			return &pb.TransferLeaderResponse{Forecast: forecastTransfer(sh, q.TargetNode)}, nil
		case sh.LeaderNode == q.TargetNode:
			return &pb.TransferLeaderResponse{LeaderNode: q.TargetNode, Term: sh.Term}, nil
		case sh.LeaderNode != 0:
			s.handOver(ctx, sh, target)
		}
		select {
		case <-ctx.Done():
			return nil, transferTimedOut(sh, q.TargetNode)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// transferTimedOut says why a node does not lead a shard in the end.
func transferTimedOut(sh *pb.ShardInfo, target uint64) error {
	if sh.LeaderNode == 0 {
		return &shard.NotLeaderError{Shard: shard.ID(sh.Descriptor_.Id)}
	}
	return &shard.InternalError{Reason: "node " + shard.NodeID(target).String() + " did not take over in time; run `kiloraft shard show` to see the current leader"}
}

// handOver asks the leader once. The next view shows whether it worked.
func (s *Service) handOver(ctx context.Context, sh *pb.ShardInfo, target shard.ReplicaID) {
	asked := make(chan struct{})
	address := s.cfg.Node.Address(shard.NodeID(sh.LeaderNode))
	s.cfg.Peers.TransferLeadership(address, shard.ID(sh.Descriptor_.Id), target, reportTimeout, func(error) { close(asked) })
	select {
	case <-asked:
	case <-ctx.Done():
	}
}
