package etcdapi

// Invariant: a keep-alive is answered by a command that was sent after it arrived. The answers of a stream are in the order
// of its requests.
//
// The node's client may do everything. So each command that depends on rights names the caller's user, whose
// rights the lessor checks.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// leaseItemBytes is about the memory of a keep-alive that waits, or of an element of a list.
const leaseItemBytes = 64

type leaseService struct {
	*Server
	pb.UnimplementedLeaseServer
}

// existingLease converts the ID of a lease to look up. No lease has a negative ID, and none has 0.
func existingLease(id int64) client.LeaseID { return client.LeaseID(max(id, 0)) }

// isShared reports whether an ID is that of a lease which puts share for their TTL.
func isShared(id int64) bool { return sharedlease.IsID(existingLease(id)) }

// forCaller returns the context for commands about leases, and for writes whose leases a leader checks.
func forCaller(ctx context.Context) context.Context {
	return auth.OnBehalfOf(ctx, authn.FromContext(ctx).Rights())
}

// leaseRefusal returns etcd's error for a refusal of the lessor, and any other error as it is.
func leaseRefusal(ctx context.Context, method string, q proto.Message, err error) error {
	if _, denied := errors.AsType[*client.DeniedError](err); denied {
		return deny(ctx, method, q)
	}
	return err
}

// askLessor runs one command about leases, and returns the header of its response, also with ErrLeaseNotFound. A lease
// that the command finds alive had not ended at the header's revision.
func (s leaseService) askLessor(ctx context.Context, kind shard.Kind, q shard.LeaseRequest) (
	[]client.Lease, *pb.ResponseHeader, error,
) {
	before := s.cfg.KnownRevision() // the lessor may not have heard of it yet
	res, err := s.client.AskLessor(ctx, kind, q)
	if errors.Is(err, client.ErrLeaseNotFound) {
		var failure error
		if res.Newest, failure = s.client.Revision(ctx); failure != nil {
			return nil, nil, failure
		}
	}
	return res.Leases, s.header(max(before, res.Newest)), err
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// LeaseGrant implements pb.LeaseServer.
func (s leaseService) LeaseGrant(ctx context.Context, q *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	switch {
	case q.TTL > seconds(client.LeaseTTLMax):
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	case q.ID < 0:
		return nil, &client.InvalidError{Field: "lease", Reason: "has a negative ID; choose a positive one, or 0 to let the cluster choose"}
	}
	ttl := time.Duration(max(q.TTL, 0)) * time.Second
	// The lessor raises only the TTLs of leases whose IDs it chooses.
	ttl = max(ttl, (2 * s.cfg.ElectionTimeout()).Round(time.Second))
	request := shard.LeaseRequest{ID: client.LeaseID(q.ID), TTL: ttl}
	granted, header, err := s.askLessor(forCaller(ctx), shard.KindGrant, request)
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: header, ID: int64(granted[0].ID), TTL: seconds(granted[0].TTL)}, nil
}

// LeaseRevoke implements pb.LeaseServer. The header has the revision of the deletes.
func (s leaseService) LeaseRevoke(ctx context.Context, q *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	revision, err := s.client.RevokeWithRevision(forCaller(ctx), existingLease(q.ID))
	if err != nil {
		return nil, leaseRefusal(ctx, pb.Lease_LeaseRevoke_FullMethodName, q, err)
	}
	s.cfg.LocalReader.OwnWrites().AddAnyKey(revision)
	return &pb.LeaseRevokeResponse{Header: s.header(revision)}, nil
}

// LeaseTimeToLive implements pb.LeaseServer.
func (s leaseService) LeaseTimeToLive(ctx context.Context, q *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	id := existingLease(q.ID)
	var found []client.Lease
	var err, keysErr error
	res := &pb.LeaseTimeToLiveResponse{ID: q.ID, TTL: -1}
	ask := func() { found, res.Header, err = s.askLessor(ctx, shard.KindTimeToLive, shard.LeaseRequest{ID: id}) }
	var keys [][]byte
	if q.Keys { // both questions at once
		var asking sync.WaitGroup
		asking.Go(ask)
		keys, keysErr = rpc.CollectAnswer(ctx, func() ([][]byte, error) { return s.keysOf(ctx, id) })
		asking.Wait()
	} else {
		ask()
	}
	err = cmp.Or(err, keysErr)
	switch {
	case err == nil:
		res.TTL, res.GrantedTTL, res.Keys = seconds(found[0].Remaining), seconds(found[0].TTL), keys
	case !errors.Is(err, client.ErrLeaseNotFound):
		return nil, leaseRefusal(ctx, pb.Lease_LeaseTimeToLive_FullMethodName, q, err)
	}
	return res, nil
}

func (s leaseService) keysOf(ctx context.Context, id client.LeaseID) (keys [][]byte, err error) {
	for key, err := range s.client.LeaseKeys(forCaller(ctx), id) {
		if err == nil {
			err = rpc.Reserve(ctx, leaseItemBytes+len(key))
		}
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// LeaseLeases implements pb.LeaseServer.
func (s leaseService) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	return rpc.CollectAnswer(ctx, func() (*pb.LeaseLeasesResponse, error) { return s.listLeases(ctx) })
}

func (s leaseService) listLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
	newest, alone, err := s.askRevision(ctx)
	if alone && !authn.FromContext(ctx).Rights().Allows(auth.Read, nil, nil) {
		return nil, shard.ErrUnavailable // only the lessor can check the keys
	}
	if alone {
		return s.listLocalLeases(ctx)
	}
	if err != nil {
		return nil, err
	}
	res := &pb.LeaseLeasesResponse{Header: s.header(newest)}
	for l, err := range s.client.Leases(forCaller(ctx)) {
		if err == nil {
			err = rpc.Reserve(ctx, leaseItemBytes)
		}
		if err != nil {
			return nil, leaseRefusal(ctx, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, err)
		}
		res.Leases = append(res.Leases, &pb.LeaseStatus{ID: int64(l.ID)})
	}
	return res, nil
}

func (s leaseService) listLocalLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
	local, err := s.openLocalState()
	if err != nil {
		return nil, shard.ErrUnavailable // so that the client asks another node
	}
	defer local.Close()
	res := &pb.LeaseLeasesResponse{Header: s.header(local.revisions.Newest)}
	return res, local.eachLease(func(id client.LeaseID, _ time.Duration) error {
		res.Leases = append(res.Leases, &pb.LeaseStatus{ID: int64(id)})
		return rpc.Reserve(ctx, leaseItemBytes)
	})
}

// LeaseKeepAlive implements pb.LeaseServer. All requests that arrive during one command share the next one.
func (s leaseService) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx := stream.Context()
	memory := s.newWatchReservation(ctx)
	defer memory.Close()
	requests, ended := admission.NewQueue[int64](memory), make(chan error, 1)
	go func() {
		q, err := stream.Recv()
		for ; err == nil; q, err = stream.Recv() {
			requests.Put(q.ID, leaseItemBytes)
		}
		ended <- err
	}()
	for {
		select {
		case <-requests.Ready():
			if err := s.answerKeepAlives(ctx, stream, requests, memory); err != nil {
				return err
			}
		case err := <-ended:
			if errors.Is(err, io.EOF) {
				err = s.answerKeepAlives(ctx, stream, requests, memory)
			}
			return err
		}
	}
}

func (s leaseService) answerKeepAlives(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, requests *admission.Queue[int64], memory *admission.EvictableReservation) error {
	all, bytes := requests.Take()
	for ids := range slices.Chunk(all, shard.LeaseIDsMax) {
		if err := s.answerUntilRefused(ctx, stream, ids); err != nil {
			return err
		}
	}
	return memory.Reserve(-bytes) // releases them, and tells of an eviction
}

// answerUntilRefused answers the keep-alives before the first one that is refused, which ends the stream as in etcd.
// A refusal fails the whole command, so that one is found by bisection.
func (s leaseService) answerUntilRefused(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, ids []int64) error {
	leases, header, err := s.keepAlive(ctx, ids)
	_, invalid := errors.AsType[*client.InvalidError](err)
	if half := len(ids) / 2; half > 0 && (invalid || errors.Is(err, client.ErrDenied)) {
		if err := s.answerUntilRefused(ctx, stream, ids[:half]); err != nil {
			return err
		}
		return s.answerUntilRefused(ctx, stream, ids[half:])
	}
	for i := 0; err == nil && i < len(ids); i++ {
		err = stream.Send(&pb.LeaseKeepAliveResponse{Header: header, ID: ids[i], TTL: seconds(leases[i].TTL)})
	}
	return leaseRefusal(ctx, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: ids[0]}, err)
}

func (s leaseService) keepAlive(ctx context.Context, requested []int64) ([]client.Lease, *pb.ResponseHeader, error) {
	ids := make([]client.LeaseID, len(requested))
	for i, id := range requested {
		ids[i] = existingLease(id)
	}
	return s.askLessor(forCaller(ctx), shard.KindKeepAlive, shard.LeaseRequest{IDs: ids})
}
