package admin

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc/await"
)

func (s *Service) FinalizeUpgrade(ctx context.Context, q *pb.FinalizeUpgradeRequest) (*pb.FinalizeUpgradeResponse, error) {
	wait := await.MetaWrite[node.Finalization]
	if q.DryRun {
		wait = await.Meta[node.Finalization]
	}
	options := node.FinalizeOptions{DryRun: q.DryRun}
	if deadline, ok := ctx.Deadline(); ok { // the caller learns in time which node hangs
		options.AnswerTimeout = time.Until(deadline) / 2
	}
	f, err := wait(ctx, func(done func(node.Finalization, error)) { s.cfg.Node.Finalize(options, done) })
	if err != nil {
		return nil, err
	}
	return &pb.FinalizeUpgradeResponse{Before: uint32(f.Before), Target: uint32(f.Target), UnderWay: f.UnderWay}, nil
}
