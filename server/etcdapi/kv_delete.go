package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// DeleteRange implements pb.KVServer. Before cluster version 6 it is atomic only if one small batch can delete all keys.
func (s *kvService) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	atomic := s.hasLargeDeletes()
	response, err := s.deleteAtOnce(ctx, r)
	if atomic || shard.RefusedInput(err) != shard.InputBatch {
		return response, err
	}
	response = &pb.DeleteRangeResponse{}
	switch err := s.deleteInPieces(ctx, r, response); {
	case err == nil:
		return response, nil
	case response.Deleted > 0:
		return nil, afterWrite(err)
	default:
		return nil, err
	}
}

// hasLargeDeletes reports whether a batch may delete any number of keys.
func (s *kvService) hasLargeDeletes() bool {
	return s.cfg.Gate != nil && s.cfg.Gate.IsActive(clusterversion.V6)
}

func (s *kvService) deleteAtOnce(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	response, err := s.runOp(ctx, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}})
	return response.GetResponseDeleteRange(), err
}

// deleteInPieces deletes a range from its start to its end, and adds each piece to total. The pieces are cut from the keys of one
// revision, so it ends even if others keep writing.
func (s *kvService) deleteInPieces(ctx context.Context, r *pb.DeleteRangeRequest, total *pb.DeleteRangeResponse) error {
	newest, err := s.client.Revision(ctx)
	if err != nil {
		return err
	}
	total.Header = s.header(newest)
	v := kvView{s: s, at: newest}
	for rest, size := spanOf(r.Key, r.RangeEnd), shard.DeleteRangeMax; ; {
		keys, err := v.firstKeys(ctx, rest, size)
		if err != nil || len(keys) == 0 {
			return err
		}
		last := keys[len(keys)-1].start
		piece, err := s.deleteAtOnce(ctx, &pb.DeleteRangeRequest{Key: keys[0].start, RangeEnd: keyAfter(last), PrevKv: r.PrevKv})
		v.close(ctx)
		switch {
		case shard.RefusedInput(err) == shard.InputBatch && len(keys) > 1: // too many shards, or new keys
			size = len(keys) / 2
		case err != nil:
			return err
		default:
			total.Header, total.Deleted, total.PrevKvs = piece.Header, total.Deleted+piece.Deleted, append(total.PrevKvs, piece.PrevKvs...)
			rest, size = rest.after(last, false), min(2*size, shard.DeleteRangeMax)
		}
	}
}
