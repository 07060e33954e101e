package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
)

// peerService serves the calls between nodes.
type peerService struct {
	pb.UnimplementedPeerServer
	node *node.Node
}

// await calls start and blocks until its callback is called or ctx ends.
func await[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	ch := make(chan outcome, 1)
	start(func(v T, err error) { ch <- outcome{v, err} })
	select {
	case o := <-ch:
		return o.value, o.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// awaitMeta is await for a read of the meta shard. It returns shortly before the caller's deadline, so
// that the caller learns why there is no answer.
func awaitMeta[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*9/10)
		defer cancel()
	}
	v, err := await(ctx, start)
	if errors.Is(err, context.DeadlineExceeded) {
		err = &shard.NotLeaderError{Shard: shard.MetaID}
	}
	return v, err
}

// awaitMetaWrite is awaitMeta for a write, which may still take effect after the error.
func awaitMetaWrite[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	v, err := awaitMeta(ctx, start)
	var silent *shard.NotLeaderError
	if errors.As(err, &silent) {
		err = fmt.Errorf("%w: %w", silent, shard.ErrUndetermined)
	}
	return v, err
}

func (s *peerService) Join(ctx context.Context, q *pb.JoinRequest) (*pb.JoinResponse, error) {
	if q.Address == "" {
		return nil, api.Status(&shard.InvalidError{Field: "address", Reason: "is empty; a joining node says where it can be reached"})
	}
	if err := coversAddress(ctx, q.Address); err != nil {
		return nil, api.Status(err)
	}
	if q.Token == 0 { // in commit f564b88 the field has bytes, which the decoder drops
		return nil, api.Status(api.ErrFormat1Node)
	}
	m, err := awaitMeta(ctx, func(done func(node.Membership, error)) { s.node.Admit(q.Address, q.Token, done) })
	if err != nil {
		return nil, api.Status(err)
	}
	return &pb.JoinResponse{ClusterId: m.Cluster[:], NodeId: uint64(m.Node), Nodes: fromNodeAddresses(m.Nodes),
		MinimumClusterVersion: uint32(m.Minimum), ActiveClusterVersion: uint32(m.Active)}, nil
}

// coversAddress returns an error if the caller's certificate is not valid for the address at
// which it wants to be reached.
func coversAddress(ctx context.Context, address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return &shard.InvalidError{Field: "address", Reason: fmt.Sprintf("%q is not HOST:PORT", address)}
	}
	if caller, ok := certs.CallerFromContext(ctx); ok {
		return caller.Covers(host)
	}
	return nil
}

func (s *peerService) NodeReport(ctx context.Context, q *pb.NodeReportRequest) (*pb.NodeReportResponse, error) {
	query := node.ReportQuery{Replicas: q.Replicas, Placement: q.Placement, ExplainShard: shard.ID(q.ExplainShard), ExplainNode: shard.NodeID(q.ExplainNode), LeadingOnly: q.Leading, Count: q.Count, Stopping: shard.NodeID(q.StoppingNode), Key: q.Key}
	for _, id := range q.Shards {
		query.Shards = append(query.Shards, shard.ID(id))
	}
	r, err := explained(ctx, s.node, query)
	if err != nil {
		return nil, api.Status(err)
	}
	return r, nil
}

// explained returns a node's report with the explanations that the query asks for.
func explained(ctx context.Context, n *node.Node, q node.ReportQuery) (*pb.NodeReportResponse, error) {
	return await(ctx, func(done func(*pb.NodeReportResponse, error)) {
		n.Explain(q, n.Report(q), func(r *pb.NodeReportResponse) { done(r, nil) })
	})
}

func (s *peerService) ChangeMembership(ctx context.Context, q *pb.ChangeMembershipRequest) (*pb.ChangeMembershipResponse, error) {
	m, err := shard.DecodeMembershipChange(q.Change)
	if err != nil {
		return nil, api.Status(err)
	}
	d, err := await(ctx, func(done func(shard.Descriptor, error)) { s.node.ChangeMembership(m, done) })
	if err != nil {
		return nil, api.Status(err)
	}
	return &pb.ChangeMembershipResponse{Descriptor_: api.FromDescriptor(&d)}, nil
}

func (s *peerService) SplitShard(ctx context.Context, q *pb.PeerSplitShardRequest) (*pb.PeerSplitShardResponse, error) {
	split := shard.SplitRequest{Shard: shard.ID(q.Shard), Keys: q.Keys, Child: shard.ID(q.Child),
		Epoch: shard.Epoch{Version: q.Epoch.GetVersion(), ConfVersion: q.Epoch.GetConfVersion()}}
	after, err := await(ctx, func(done func([]shard.Descriptor, error)) { s.node.SplitShard(split, done) })
	if err != nil {
		return nil, api.Status(err)
	}
	r := &pb.PeerSplitShardResponse{Parent: api.FromDescriptor(&after[0])}
	for i := range after[1:] {
		r.Children = append(r.Children, api.FromDescriptor(&after[1+i]))
	}
	return r, nil
}

func (s *peerService) TransferShard(ctx context.Context, q *pb.TransferShardRequest) (*pb.TransferShardResponse, error) {
	_, err := await(ctx, func(done func(struct{}, error)) {
		s.node.TransferLeadership(shard.ID(q.Shard), shard.ReplicaID(q.TargetReplica), func(err error) { done(struct{}{}, err) })
	})
	if err != nil {
		return nil, api.Status(err)
	}
	return &pb.TransferShardResponse{}, nil
}
