package etcdapi

// An election is a lock (lock.go) whose holder publishes a value.
//
// Invariant: an observer is sent each value of each leader, once and in order, unless it falls behind the compacted revision.

import (
	"bytes"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// These have etcd's codes and texts.
var (
	errNotElected  = status.Error(codes.Unknown, "election: not leader")
	errNoCandidate = status.Error(codes.Unknown, "election: no leader")
	errNoLeaderKey = status.Error(codes.Unknown, `"leader" field must be provided`)
)

type electionService struct {
	*Server
	concurrencypb.UnimplementedElectionServer
	kv pb.KVServer
}

// Campaign implements concurrencypb.ElectionServer.
func (s electionService) Campaign(ctx context.Context, q *concurrencypb.CampaignRequest) (*concurrencypb.CampaignResponse, error) {
	ctx, check, err := s.beginAttach(ctx, q)
	if err != nil {
		return nil, err
	}
	own, at, err := s.acquire(ctx, q.Name, q.Lease, q.Value)
	if err != nil {
		return nil, check.end(ctx, err)
	}
	return &concurrencypb.CampaignResponse{Header: s.header(at),
		Leader: &concurrencypb.LeaderKey{Name: q.Name, Key: own.Key, Rev: int64(own.CreateRevision), Lease: int64(own.Lease)}}, nil
}

// Proclaim implements concurrencypb.ElectionServer.
func (s electionService) Proclaim(ctx context.Context, q *concurrencypb.ProclaimRequest) (*concurrencypb.ProclaimResponse, error) {
	put := &pb.PutRequest{Key: q.Leader.GetKey(), Value: q.Value, Lease: q.Leader.GetLease(), IgnoreLease: q.Leader.GetLease() == 0}
	res, err := s.inTerm(ctx, q.Leader, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	switch {
	case err != nil:
		return nil, err
	case !res.Succeeded:
		return nil, errNotElected
	}
	return &concurrencypb.ProclaimResponse{Header: res.Header}, nil
}

// Resign implements concurrencypb.ElectionServer. A term that is over is no error.
func (s electionService) Resign(ctx context.Context, q *concurrencypb.ResignRequest) (*concurrencypb.ResignResponse, error) {
	res, err := s.inTerm(ctx, q.Leader, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: q.Leader.GetKey()}}})
	if err != nil {
		return nil, err
	}
	return &concurrencypb.ResignResponse{Header: res.Header}, nil
}

// inTerm carries out an operation if a leader's key was not deleted since its campaign.
func (s electionService) inTerm(ctx context.Context, leader *concurrencypb.LeaderKey, op *pb.RequestOp) (*pb.TxnResponse, error) {
	if leader == nil {
		return nil, errNoLeaderKey
	}
	same := &pb.Compare{Key: leader.Key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: leader.Rev}}
	return s.kv.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{same}, Success: []*pb.RequestOp{op}})
}

// Leader implements concurrencypb.ElectionServer.
func (s electionService) Leader(ctx context.Context, q *concurrencypb.LeaderRequest) (*concurrencypb.LeaderResponse, error) {
	leader, at, err := s.leaderAt(ctx, queuePrefix(q.Name), 0)
	switch {
	case err != nil:
		return nil, err
	case leader.Key == nil:
		return nil, errNoCandidate
	}
	return &concurrencypb.LeaderResponse{Header: s.header(at), Kv: toKeyValue(leader)}, nil
}

// leaderAt returns the first key of a queue, or the zero value. Revision 0 is the newest one, which it returns.
func (s electionService) leaderAt(ctx context.Context, prefix []byte, at client.Revision) (leader client.KeyValue, _ client.Revision, err error) {
	release, err := rpc.ReserveScanSlot(ctx)
	if err != nil {
		return leader, 0, err
	}
	defer release()
	if at == 0 {
		if at, err = s.client.Revision(ctx); err != nil {
			return leader, 0, err
		}
	}
	for kv, err := range s.client.Scan(ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix), KeysOnly: true, Revision: at}) {
		if err != nil {
			return leader, 0, err
		}
		if leader.Key == nil || kv.CreateRevision < leader.CreateRevision {
			leader = kv
		}
	}
	if leader.Key != nil {
		leader, err = s.client.Get(ctx, bytes.Clone(leader.Key), client.AtRevision(at))
	}
	return leader, at, err
}

// Observe implements concurrencypb.ElectionServer.
func (s electionService) Observe(q *concurrencypb.LeaderRequest, stream concurrencypb.Election_ObserveServer) error {
	ctx := stream.Context()
	memory := s.newWatchReservation(ctx)
	defer memory.Close()
	o := observer{electionService: s, rpc: stream, memory: memory, prefix: queuePrefix(q.Name)}
	for {
		if err := o.follow(ctx); !errors.Is(err, client.ErrCompacted) {
			return err
		}
	}
}

// observer is one call of Observe.
type observer struct {
	electionService
	rpc    concurrencypb.Election_ObserveServer
	memory *admission.EvictableReservation
	prefix []byte

	at      client.Revision // of the last look
	key     []byte          // of the leader then; nil: none
	written client.Revision // of its value
}

// follow sends the current leader, and all that follow. It returns only errors.
func (o *observer) follow(ctx context.Context) error {
	if err := o.look(ctx, 0); err != nil {
		return err
	}
	watches := &o.memory.Connection().Watches
	defer watches.Add(-1)
	w, err := o.clientForWatch(watches.Add(1)).Watch(ctx, client.WatchOptions{Start: o.prefix, End: client.PrefixEnd(o.prefix), From: o.at + 1,
		BufferBytes: watchBufferBytesMin, Fragments: true, Meter: o.memory.Reserve, IdleMeter: o.memory.ReserveIdle})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		res, err := w.Next()
		if err == nil {
			err = o.lookAtEvents(ctx, res.Events)
		}
		if err != nil {
			return err
		}
	}
}

// lookAtEvents looks at each revision that may have changed the leader or its value.
func (o *observer) lookAtEvents(ctx context.Context, events []client.Event) error {
	for i := range events {
		events[i].Value = nil // look reads the one that it sends
	}
	size := sizeOfEvents(events)
	defer o.memory.Release(size)
	err := o.memory.Reserve(size)
	for _, e := range events {
		if err == nil && e.Revision > o.at && (o.key == nil || bytes.Equal(e.Key, o.key)) {
			err = o.look(ctx, e.Revision)
		}
	}
	return err
}

// look sends the leader at a revision (0: the newest), if there is one and it has changed.
func (o *observer) look(ctx context.Context, at client.Revision) error {
	leader, at, err := o.leaderAt(ctx, o.prefix, at)
	if err != nil {
		return err
	}
	same := leader.Revision == o.written && bytes.Equal(leader.Key, o.key)
	if o.at, o.key, o.written = at, leader.Key, leader.Revision; same || leader.Key == nil {
		return nil
	}
	defer o.memory.Release(len(leader.Value))
	if err := o.memory.Reserve(len(leader.Value)); err != nil { // Send may wait
		return err
	}
	return o.rpc.Send(&concurrencypb.LeaderResponse{Header: o.header(at), Kv: toKeyValue(leader)})
}
