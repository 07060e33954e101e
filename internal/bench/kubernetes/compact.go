package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// compactor is what an apiserver remembers of its last attempt to compact.
type compactor struct {
	at       time.Duration // by the run's clock
	version  int64         // of the key compactKey
	revision int64         // the newest one then
}

// compact follows kube-apiserver's protocol. In each interval all apiservers try to raise the version of one key. The one
// that succeeds compacts up to the revision that it has seen an interval ago.
func (s *step) compact(ctx context.Context, a *apiserver) error {
	key, last := s.key(compactKey), a.compactor
	a.compactor.at = s.now()
	answer, err := a.commit(ctx, s.forWrite(), &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: last.version}}},
		Success: []*pb.RequestOp{putOp(key, strconv.AppendInt(nil, last.revision, 10), 0)},
		Failure: []*pb.RequestOp{getOp(key)},
	})
	if err != nil {
		return fmt.Errorf("compacting: %w", err)
	}
	a.compactor.revision = answer.Header.GetRevision()
	if !answer.Succeeded {
		a.compactor.version = currentKeyValue(answer).GetVersion()
		return nil
	}
	a.compactor.version++
	if err := s.compactTo(ctx, a, last.revision); err != nil {
		return fmt.Errorf("compacting: %w", err)
	}
	return nil
}

func (s *step) compactTo(ctx context.Context, a *apiserver, revision int64) error {
	if s.Compaction == CompactAuto {
		own, unbounded := prefixRange(s.Prefix), []byte{0}
		foreign, err := a.anyKey(ctx, keyRange{unbounded, own.start}, keyRange{own.end, unbounded})
		if err != nil {
			return err
		}
		if foreign != nil {
			s.compactionsSkipped.Add(1)
			return nil
		}
	}
	for known := s.compacted.Load(); known < revision && !s.compacted.CompareAndSwap(known, revision); {
		known = s.compacted.Load()
	}
	_, err := call(ctx, a, s.forRead(), func(ctx context.Context, conn *grpc.ClientConn) (*pb.CompactionResponse, error) {
		return pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision})
	})
	if err != nil && !errors.Is(err, errCompacted) {
		return err
	}
	s.compactions.Add(1)
	return nil
}
