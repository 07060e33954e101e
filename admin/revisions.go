package admin

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// AdvanceRevision makes the newest and the compacted revision at least the given one. When it returns, nodes that hear from the meta
// shard refuse native reads and watches below it, too.
func (s *Service) AdvanceRevision(ctx context.Context, q *pb.AdvanceRevisionRequest) (*pb.AdvanceRevisionResponse, error) {
	_, err := await.MetaWrite(ctx, func(done func(shard.Result, error)) {
		advance := shard.Command{Kind: shard.KindAdvanceRevision, Revision: shard.Revision(q.Revision)}
		s.cfg.Router.Do(advance, s.commandTimeout(), done)
	})
	if err != nil {
		return nil, err
	}
	if len(s.cfg.Node.Addresses()) > 1 {
		select {
		case <-time.After(node.CutoffsSpread):
		case <-ctx.Done():
		}
	}
	return &pb.AdvanceRevisionResponse{}, nil
}

// addRevisions adds the newest and the compacted revision to a status, if the meta shard answers in time.
func (s *Service) addRevisions(ctx context.Context, status *pb.StatusResponse) {
	res, err := awaitFor(ctx, catalogTimeout, func(done func(shard.Result, error)) {
		s.cfg.Router.Do(shard.Command{Kind: shard.KindAllocate, InAnyRole: true}, catalogTimeout, done)
	})
	if err != nil {
		return
	}
	if r, err := res.Revisions(); err == nil {
		status.Revision, status.CompactedRevision = uint64(r.Newest), (*uint64)(&r.Compacted)
	}
}
