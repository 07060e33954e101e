package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/rpc/audit"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

// Members is what the service Cluster needs from a node that was started by etcd's flags. Its methods are called
// concurrently. Changes return the roster when they are complete, and go on if ctx ends before.
type Members interface {
	// List needs the meta shard only if it is linearizable.
	List(ctx context.Context, linearizable bool) (catalog.Roster, error)
	Add(ctx context.Context, peerURLs []string, learner bool) (shard.NodeID, catalog.Roster, error)
	Promote(ctx context.Context, id shard.NodeID) (catalog.Roster, error)
	Remove(ctx context.Context, id shard.NodeID) (catalog.Roster, error)
	Update(ctx context.Context, id shard.NodeID, peerURLs []string) (catalog.Roster, error)
	MoveLeader(ctx context.Context, target shard.NodeID) error
}

// memberID returns the ID under which clients know a node.
func (s *Server) memberID(id shard.NodeID) uint64 {
	return clusterid.MemberID(s.cfg.Cluster, s.cfg.Gate.State().Active, id)
}

// nodeOf is the inverse of memberID at any cluster version. No node has the result for another cluster's member.
func (s *Server) nodeOf(member uint64) shard.NodeID { return clusterid.NodeOf(s.cfg.Cluster, member) }

// membersService replaces clusterService if there is a Config.Members.
type membersService struct {
	*Server
	pb.UnimplementedClusterServer
}

func (s *Server) newClusterService() pb.ClusterServer {
	if s.cfg.Members == nil {
		return &clusterService{Server: s}
	}
	return &membersService{Server: s}
}

func (s *membersService) MemberList(ctx context.Context, q *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, cutOffTicks*monitorTick)
	defer cancel()
	r, err := s.cfg.Members.List(ctx, q.Linearizable)
	if r == nil && err == nil { // it has not been read yet, or `kiloraft start` has founded the cluster
		return (&clusterService{Server: s.Server}).MemberList(ctx, q)
	}
	return &pb.MemberListResponse{Header: s.header(0), Members: s.fromRoster(r)}, err
}

func (s *membersService) MemberAdd(ctx context.Context, q *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	id, r, err := s.cfg.Members.Add(ctx, q.PeerURLs, q.IsLearner)
	recordCall(ctx, audit.Change, q, err)
	added := &pb.Member{ID: s.memberID(id), PeerURLs: q.PeerURLs, IsLearner: q.IsLearner}
	return &pb.MemberAddResponse{Header: s.header(0), Member: added, Members: s.fromRoster(r)}, err
}

func (s *membersService) MemberPromote(ctx context.Context,
	q *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	r, err := s.cfg.Members.Promote(ctx, s.nodeOf(q.ID))
	recordCall(ctx, audit.Change, q, err)
	return &pb.MemberPromoteResponse{Header: s.header(0), Members: s.fromRoster(r)}, err
}

func (s *membersService) MemberRemove(ctx context.Context,
	q *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	r, err := s.cfg.Members.Remove(ctx, s.nodeOf(q.ID))
	recordCall(ctx, audit.Change, q, err)
	return &pb.MemberRemoveResponse{Header: s.header(0), Members: s.fromRoster(r)}, err
}

func (s *membersService) MemberUpdate(ctx context.Context,
	q *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	r, err := s.cfg.Members.Update(ctx, s.nodeOf(q.ID), q.PeerURLs)
	recordCall(ctx, audit.Change, q, err)
	return &pb.MemberUpdateResponse{Header: s.header(0), Members: s.fromRoster(r)}, err
}

// fromRoster lists a member without a name and client URLs while it waits for its votes. Tools take it for not started.
func (s *Server) fromRoster(r catalog.Roster) (members []*pb.Member) {
	for _, m := range r {
		listed := &pb.Member{ID: s.memberID(m.ID), PeerURLs: m.PeerURLs, IsLearner: m.IsLearner()}
		if m.Role != catalog.Joining {
			listed.Name, listed.ClientURLs = m.Name, m.ClientURLs
		}
		members = append(members, listed)
	}
	return members
}

// isLearner reports whether this node is listed as a learner.
func (s *Server) isLearner(ctx context.Context) bool {
	if s.cfg.Members == nil {
		return false
	}
	r, _ := s.cfg.Members.List(ctx, false) // it does not fail
	self := r.Find(s.cfg.Node)
	return self != nil && self.IsLearner()
}
