package etcdapi

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/rpc/calls"
)

// kvService is etcd's KV service.
//
// Invariant: header.revision is not below the newest revision when the request arrived. A response is true at header.revision,
// unless the request names a revision. A serializable read may have an older header.revision (kv_revision.go).
type kvService struct {
	*Server
	pb.UnimplementedKVServer
	counts     countCache
	pacers     map[admission.PacerID]pacer
	largeSpans largeSpans
	turns      txnTurns
}

// pacer is an admission.Pacer.
type pacer interface {
	Reserve(ctx context.Context, calledAt time.Time) (release func(), err error)
}

func newKVService(s *Server) *kvService {
	return &kvService{Server: s, counts: newCountCache(), largeSpans: newLargeSpans(), turns: newTxnTurns(),
		pacers: map[admission.PacerID]pacer{
			admission.LargePages:   admission.NewPacer(s.cfg.KnownRevision, s.cfg.Overload),
			admission.LimitedPages: admission.NewPacer(s.cfg.KnownRevision, s.cfg.Overload),
			admission.LargeCounts:  admission.NewPacer(s.cfg.KnownRevision, s.cfg.Overload),
		}}
}

// reserveRead waits until a call may send a scan or a count to the cluster. The caller calls release after the answer.
func (s *kvService) reserveRead(ctx context.Context, pacer admission.PacerID) (release func(), err error) {
	if pacer == admission.NoPacer {
		return rpc.ReserveScanSlot(ctx)
	}
	releaseSlot, err := rpc.ReservePacedSlot(ctx, pacer)
	if err != nil {
		return nil, err
	}
	defer rpc.WaitedForPacer(ctx, calls.Now())
	releasePacer, err := s.pacers[pacer].Reserve(ctx, time.Now().Add(-rpc.RecordOf(ctx).Age()))
	if err != nil {
		releaseSlot()
		return nil, err
	}
	return func() {
		releasePacer()
		releaseSlot()
	}, nil
}

// Range implements pb.KVServer.
func (s *kvService) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	return rpc.CollectAnswer(ctx, func() (*pb.RangeResponse, error) {
		v, header, err := s.viewFor(ctx, r)
		if err != nil {
			return nil, err
		}
		if c := rpc.CallOf(ctx); takesTail(c, r) {
			tail, err := v.readTail(ctx, r)
			if err != nil {
				return nil, err
			}
			c.Tail = tail
			return &pb.RangeResponse{Header: s.header(header)}, nil
		}
		response, err := v.readRange(ctx, r)
		if err != nil {
			return nil, err
		}
		response.Header = s.header(header)
		return response, nil
	})
}

// Put implements pb.KVServer.
func (s *kvService) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	ctx, check, err := s.beginAttach(ctx, r)
	if err != nil {
		return nil, err
	}
	if r.PrevKv || r.IgnoreValue || r.IgnoreLease || r.Lease < 0 || isShared(r.Lease) {
		response, err := s.runOp(ctx, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}})
		return response.GetResponsePut(), check.end(ctx, err)
	}
	var options []client.CallOption
	if r.Lease != 0 {
		options = append(options, client.WithLease(client.LeaseID(r.Lease)))
	}
	revision, err := s.client.Put(ctx, r.Key, r.Value, options...)
	if err != nil {
		return nil, check.end(ctx, err)
	}
	return &pb.PutResponse{Header: s.header(revision)}, nil
}

// Compact implements pb.KVServer. It answers when the compacted revision is durable. With r.Physical it also waits
// until the other nodes have heard of it, but not until the versions have left the disks.
func (s *kvService) Compact(ctx context.Context, r *pb.CompactionRequest) (_ *pb.CompactionResponse, err error) {
	defer func() { recordCall(ctx, audit.Compaction, r, err) }()
	if r.Revision < 0 {
		return nil, rpctypes.ErrGRPCCompacted
	}
	revisions, err := s.askRevisions(ctx)
	if err != nil {
		return nil, err
	}
	revision := client.Revision(r.Revision)
	if revision != 0 || revisions.Compacted != 0 { // etcd accepts 0 before its first compaction
		if err := s.client.Compact(ctx, revision); err != nil {
			return nil, err
		}
		s.noteCompacted(revision)
		if r.Physical {
			_ = retry.Sleep(ctx, s.cfg.CompactionSpread()) // the compaction holds, also if its caller has left
		}
	}
	return &pb.CompactionResponse{Header: s.header(max(revisions.Newest, revision))}, nil
}
