package server

import (
	"context"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
)

func (s *adminService) FinalizeUpgrade(ctx context.Context, q *pb.FinalizeUpgradeRequest) (*pb.FinalizeUpgradeResponse, error) {
	wait := awaitMetaWrite[node.Finalization]
	if q.DryRun {
		wait = awaitMeta[node.Finalization]
	}
	options := node.FinalizeOptions{DryRun: q.DryRun}
	if deadline, ok := ctx.Deadline(); ok { // the caller learns in time which node hangs
		options.AnswerTimeout = time.Until(deadline) / 2
	}
	f, err := wait(ctx, func(done func(node.Finalization, error)) { s.cluster.node.Finalize(options, done) })
	if err != nil {
		return nil, api.Status(err)
	}
	return &pb.FinalizeUpgradeResponse{Before: uint32(f.Before), Target: uint32(f.Target), UnderWay: f.UnderWay}, nil
}

// logRefusingNodes asks each known node once who it is, and logs those that this one cannot work with. The
// transport learns no reason from a node that does not know its protocol.
func (s *server) logRefusingNodes() {
	for id, address := range s.node.Addresses() {
		if id == s.identity.Node {
			continue
		}
		s.peers.Introduce(address, clusterCheckTimeout, func(_ node.Introduction, err error) {
			if denied := (*shard.DeniedError)(nil); errors.As(err, &denied) {
				s.log.Error("this node cannot work with another one", "peer", uint64(id), "address", address, "err", err)
			}
		})
	}
}
