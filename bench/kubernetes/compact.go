package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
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
	revision = s.raiseCompacted(revision)
	_, err := call(ctx, a, s.forRead(), func(ctx context.Context, conn *grpc.ClientConn) (*pb.CompactionResponse, error) {
		return pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision})
	})
	if err != nil && !errors.Is(err, errCompacted) {
		return err
	}
	s.compactions.Add(1)
	return nil
}

// holds keeps the revisions of passes from being compacted for Config.CompactWait. Kubernetes leaves a list at least
// five minutes. A run compacts far more often, and would otherwise fail every pass over a large store.
//
// Invariant: run.compacted is at most the revision of each hold that is younger than CompactWait.
type holds struct {
	mu  sync.Mutex // also held while run.compacted rises
	all map[*hold]struct{}
}

type hold struct {
	revision int64
	until    time.Duration
}

// hold holds a revision, or the compacted one if that is higher, and returns which. The caller calls release.
func (r *run) hold(revision int64) (held int64, release func()) {
	r.holds.mu.Lock()
	defer r.holds.mu.Unlock()
	h := &hold{max(revision, r.compacted.Load()), r.now() + r.CompactWait}
	r.holds.all[h] = struct{}{}
	return h.revision, func() {
		r.holds.mu.Lock()
		defer r.holds.mu.Unlock()
		delete(r.holds.all, h)
	}
}

// raiseCompacted raises run.compacted to a revision, or as far as the holds allow, and returns how far.
func (r *run) raiseCompacted(revision int64) int64 {
	r.holds.mu.Lock()
	defer r.holds.mu.Unlock()
	for h := range r.holds.all {
		if r.now() < h.until {
			revision = min(revision, h.revision)
		}
	}
	r.compacted.Store(max(revision, r.compacted.Load()))
	return revision
}
