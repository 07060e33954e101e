package server

import (
	"context"
	"fmt"
	"net"

	"github.com/kiloraft/kiloraft/admin"
	"github.com/kiloraft/kiloraft/admin/history"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// peerService serves the calls between nodes. etcdapi.Control makes statuses of its errors.
type peerService struct {
	pb.UnimplementedPeerServer
	node      *node.Node
	peers     *peerClient
	ofMembers bool // there is a Config.Peers
	history   *history.Service
}

func (s *peerService) Join(ctx context.Context, q *pb.JoinRequest) (*pb.JoinResponse, error) {
	if q.Address == "" {
		return nil, &shard.InvalidError{Field: "address", Reason: "is empty; a joining node says where it can be reached"}
	}
	// A member's address is in the roster, and its certificate for calls may name none.
	if err := coversAddress(ctx, q.Address); err != nil && !s.ofMembers {
		return nil, err
	}
	if q.Token == 0 {
		return nil, &shard.InvalidError{Field: "token", Reason: "is 0; a joining node draws a random one"}
	}
	m, err := await.Meta(ctx, func(done func(join.Membership, error)) { s.node.Admit(q.Address, q.Token, done) })
	if err != nil {
		return nil, err
	}
	sealed, err := s.peers.secret.sealFor(ctx, s.peers, q)
	if err != nil {
		return nil, err
	}
	return &pb.JoinResponse{ClusterId: m.Cluster[:], NodeId: uint64(m.Node), Nodes: fromNodeAddresses(m.Nodes),
		MinimumClusterVersion: uint32(m.Minimum), ActiveClusterVersion: uint32(m.Active), Founding: m.Founding,
		SealedSecret: sealed}, nil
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
	query := node.ReportQuery{Replicas: q.Replicas, Placement: q.Placement, ExplainShard: shard.ID(q.ExplainShard), ExplainNode: shard.NodeID(q.ExplainNode), LeadingOnly: q.Leading, Count: q.Count, Stopping: shard.NodeID(q.StoppingNode), Key: q.Key,
		OperatorActed: q.OperatorActed, Revisions: q.Revisions, Quotas: q.Quotas, Differences: q.Differences,
		Filter: q.Filter, SnapshotLimits: q.SnapshotLimits, Certificates: q.Certificates}
	for _, id := range q.Shards {
		query.Shards = append(query.Shards, shard.ID(id))
	}
	return admin.Report(ctx, s.node, query)
}

func (s *peerService) ChangeMembership(ctx context.Context, q *pb.ChangeMembershipRequest) (*pb.ChangeMembershipResponse, error) {
	m, err := shard.DecodeMembershipChange(q.Change)
	if err != nil {
		return nil, err
	}
	d, err := await.Result(ctx, func(done func(shard.Descriptor, error)) { s.node.ChangeMembership(m, done) })
	if err != nil {
		return nil, err
	}
	return &pb.ChangeMembershipResponse{Descriptor_: api.FromDescriptor(&d)}, nil
}

func (s *peerService) SplitShard(ctx context.Context, q *pb.PeerSplitShardRequest) (*pb.PeerSplitShardResponse, error) {
	split := shard.SplitRequest{Shard: shard.ID(q.Shard), Keys: q.Keys, Child: shard.ID(q.Child), Mergeable: q.Mergeable,
		Epoch: shard.Epoch{Version: q.Epoch.GetVersion(), ConfVersion: q.Epoch.GetConfVersion()}}
	after, err := await.Result(ctx, func(done func([]shard.Descriptor, error)) { s.node.SplitShard(split, done) })
	if err != nil {
		return nil, err
	}
	r := &pb.PeerSplitShardResponse{Parent: api.FromDescriptor(&after[0])}
	for i := range after[1:] {
		r.Children = append(r.Children, api.FromDescriptor(&after[1+i]))
	}
	return r, nil
}

func (s *peerService) TransferShard(ctx context.Context, q *pb.TransferShardRequest) (*pb.TransferShardResponse, error) {
	_, err := await.Result(ctx, func(done func(struct{}, error)) {
		s.node.TransferLeadership(shard.ID(q.Shard), shard.ReplicaID(q.TargetReplica), func(err error) { done(struct{}{}, err) })
	})
	return &pb.TransferShardResponse{}, err
}

func (s *peerService) RefreshPolicy(ctx context.Context, q *pb.RefreshPolicyRequest) (*pb.RefreshPolicyResponse, error) {
	cluster, err := api.ToClusterID(q.ClusterId)
	if err != nil {
		return nil, err
	}
	return await.Result(ctx, func(done func(*pb.RefreshPolicyResponse, error)) {
		s.node.Policy().Refresh(cluster, shard.NodeID(q.NodeId), func(err error) { done(&pb.RefreshPolicyResponse{}, err) })
	})
}

// RefreshLimits returns when this node enforces the cluster's limits.
func (s *peerService) RefreshLimits(ctx context.Context, _ *pb.RefreshLimitsRequest) (*pb.RefreshLimitsResponse, error) {
	return await.Result(ctx, func(done func(*pb.RefreshLimitsResponse, error)) {
		s.node.Limits().Refresh(func(err error) { done(&pb.RefreshLimitsResponse{}, err) })
	})
}
