package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// reportTimeout bounds a node's report, with replicaReportTimeout more for each replica in it. A node that
// takes longer counts as silent. One that has been silent before gets silentReportTimeout.
const (
	reportTimeout        = 2 * time.Second
	replicaReportTimeout = 200 * time.Microsecond
	silentReportTimeout  = time.Second
)

// clusterService answers questions about the cluster. Any node can answer them.
type clusterService struct {
	pb.UnimplementedClusterServer
	node  *node.Node
	peers node.Peers

	introducer node.Introducer
	join       []string // of --join
	advertise  string
}

func (s *clusterService) Info(context.Context, *pb.InfoRequest) (*pb.InfoResponse, error) {
	r := fromIntroduction(s.node.Introduce())
	r.Incarnation = s.node.Identity().Incarnation
	if meta, leader, ok := s.node.Meta(); ok {
		r.Meta = api.FromDescriptor(&meta)
		r.MetaLeaderNode = uint64(leader)
	}
	return r, nil
}

func fromIntroduction(said node.Introduction) *pb.InfoResponse {
	if said.Cluster.IsZero() {
		return &pb.InfoResponse{Uninitialized: &pb.Uninitialized{Token: said.Token, Addresses: said.Addresses, WaitsFor: said.WaitsFor}, NewestClusterVersion: uint32(said.Newest)}
	}
	return &pb.InfoResponse{ClusterId: said.Cluster[:], NodeId: uint64(said.Node), Nodes: fromNodeAddresses(said.Nodes), NewestClusterVersion: uint32(said.Newest)}
}

func toIntroduction(r *pb.InfoResponse) (node.Introduction, error) {
	if err := api.CheckNodeVersion(r); err != nil {
		return node.Introduction{}, err
	}
	newest := api.ToClusterVersion(r.NewestClusterVersion)
	if u := r.Uninitialized; u != nil {
		return node.Introduction{Token: u.Token, Addresses: u.Addresses, WaitsFor: u.WaitsFor, Newest: newest}, nil
	}
	cluster, err := api.ToClusterID(r.ClusterId)
	return node.Introduction{Cluster: cluster, Node: shard.NodeID(r.NodeId), Nodes: toNodeAddresses(r.Nodes), Newest: newest}, err
}

func fromNodeAddresses(m map[shard.NodeID]storage.NodeAddress) []*pb.NodeAddress {
	var out []*pb.NodeAddress
	for id, a := range m {
		out = append(out, &pb.NodeAddress{NodeId: uint64(id), Address: a.Address, Incarnation: a.Incarnation})
	}
	return out
}

func toNodeAddresses(list []*pb.NodeAddress) map[shard.NodeID]storage.NodeAddress {
	m := make(map[shard.NodeID]storage.NodeAddress, len(list))
	for _, n := range list {
		m[shard.NodeID(n.NodeId)] = storage.NodeAddress{Address: n.Address, Incarnation: n.Incarnation}
	}
	return m
}

func (s *clusterService) Status(ctx context.Context, q *pb.StatusRequest) (*pb.StatusResponse, error) {
	joinAnswers := s.askJoinList()
	v, err := s.view(ctx, allWithKeys)
	if err != nil {
		return nil, api.Status(err)
	}
	v.joining = v.findJoining(joinAnswers(), slices.Contains(s.join, s.advertise))
	r := v.status()
	if !v.metaSilent {
		s.addRevisions(ctx, r)
	}
	if q.Shards {
		r.ShardInfos = v.shards()
	}
	return r, nil
}

func (s *clusterService) ListNodes(ctx context.Context, _ *pb.ListNodesRequest) (*pb.ListNodesResponse, error) {
	v, err := s.view(ctx, node.ReportQuery{Placement: true})
	if err != nil {
		return nil, api.Status(err)
	}
	return &pb.ListNodesResponse{Nodes: v.nodeInfos()}, nil
}

func (s *clusterService) ListShards(ctx context.Context, q *pb.ListShardsRequest) (*pb.ListShardsResponse, error) {
	query := allWithKeys
	if q.Id != 0 {
		query.Shards, query.LeadingOnly = []shard.ID{shard.ID(q.Id)}, false
	}
	if len(q.Key) > 0 {
		query.Key, query.LeadingOnly = shard.UserKey(q.Key), false
	}
	v, err := s.view(ctx, query)
	if err != nil {
		return nil, api.Status(err)
	}
	r := &pb.ListShardsResponse{}
	for _, sh := range v.shards() {
		if (q.Id == 0 || sh.Descriptor_.Id == q.Id) && (len(q.Key) == 0 || spanOf(sh).Contains(query.Key)) {
			r.Shards = append(r.Shards, sh)
		}
	}
	return r, nil
}

// allShards asks for reports on all shards, and allWithKeys also for the number of their keys. Nearly all of
// that comes from the leaders.
var (
	allShards   = node.ReportQuery{Replicas: true, LeadingOnly: true, Placement: true}
	allWithKeys = node.ReportQuery{Replicas: true, LeadingOnly: true, Placement: true, Count: true}
)

// replicasOfShards asks for reports on all replicas of the given shards, perhaps of none.
func replicasOfShards(ids ...shard.ID) node.ReportQuery {
	return node.ReportQuery{Replicas: len(ids) > 0, Shards: ids, Placement: true}
}

// view asks each node once for its report, all at the same time. The nodes are those that this node knows and,
// if the meta shard answers, those in its records. The directory is read only if it may add a shard to the
// reports: with thousands of shards it takes many pages.
func (s *clusterService) view(ctx context.Context, query node.ReportQuery) (*clusterView, error) {
	v := &clusterView{cluster: s.node.Identity().Cluster, self: s.node.Identity().Node, nodes: make(map[uint64]*pb.NodeAddress), states: make(map[uint64]shard.NodeState), reports: make(map[uint64]*pb.NodeReportResponse)}
	for id, address := range s.node.Addresses() {
		v.nodes[uint64(id)] = &pb.NodeAddress{NodeId: uint64(id), Address: address}
	}
	records := make(chan []router.NodeRecord, 1)
	go func() { records <- s.nodeRecords(ctx) }()
	asked := maps.Clone(v.nodes)
	s.addReports(ctx, v, asked, query)
	known := <-records
	v.metaSilent = known == nil
	for i := range known {
		v.addNodeRecord(&known[i])
	}
	s.addReports(ctx, v, v.notAsked(asked), query)
	v.merged = v.merge()
	if query.Replicas && !v.covers(&query) {
		s.addDirectory(ctx, v, query)
		v.merged = v.merge()
	}
	return v, ctx.Err()
}

// addDirectory adds the shards of which no leader was reported. Those that the directory does not have either are
// found by their followers: a leader may have moved between two reports, or have just died.
func (s *clusterService) addDirectory(ctx context.Context, v *clusterView, query node.ReportQuery) {
	if !v.metaSilent {
		v.directory = s.directory(ctx)
		v.metaSilent = v.directory == nil
	}
	if query.LeadingOnly && (v.metaSilent || hasGap(v.merge())) {
		query.LeadingOnly = false
		answering := maps.Clone(v.nodes)
		maps.DeleteFunc(answering, func(id uint64, _ *pb.NodeAddress) bool { return v.reports[id] == nil })
		s.addReports(ctx, v, answering, query)
	}
}

// addReports adds the reports that arrive in time, this node's own included.
func (s *clusterService) addReports(ctx context.Context, v *clusterView, nodes map[uint64]*pb.NodeAddress, query node.ReportQuery) {
	self := s.node.Identity()
	var mu sync.Mutex
	add := func(id uint64, r *pb.NodeReportResponse, err error) {
		if err != nil || r.GetNode().GetId() != id || string(r.ClusterId) != string(self.Cluster[:]) {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		v.reports[id] = r
	}
	var waiting sync.WaitGroup
	for id, n := range nodes {
		if id == uint64(self.Node) || n.Address == "" {
			continue
		}
		waiting.Add(1)
		s.peers.Report(n.Address, query, s.reportTimeout(shard.NodeID(id), &query), func(r *pb.NodeReportResponse, err error) {
			defer waiting.Done()
			add(id, r, err)
		})
	}
	if nodes[uint64(self.Node)] != nil {
		r, err := explained(ctx, s.node, query)
		add(uint64(self.Node), r, err)
	}
	waiting.Wait()
}

// reportTimeout returns how long a node may take for its report.
func (s *clusterService) reportTimeout(id shard.NodeID, query *node.ReportQuery) time.Duration {
	switch {
	case !s.node.Host().SupportedBy(id):
		return silentReportTimeout
	case query.Replicas: // other nodes have about as many as this one
		return reportTimeout + time.Duration(len(s.node.Store().Replicas()))*replicaReportTimeout
	}
	return reportTimeout
}

// adminService changes the cluster.
type adminService struct {
	pb.UnimplementedAdminServer
	cluster *clusterService
}

// beforeDeadline returns the context for a change that is tried until it works. It ends shortly before the caller's
// deadline, so that the caller learns why it has not, or after ten seconds if there is none.
func beforeDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, limited := ctx.Deadline(); limited {
		return context.WithTimeout(ctx, time.Until(deadline)*9/10)
	}
	return context.WithTimeout(ctx, 10*time.Second)
}

// TransferLeader transfers a shard's leadership to the replica on a node, and returns once that
// replica leads.
func (s *adminService) TransferLeader(ctx context.Context, q *pb.TransferLeaderRequest) (*pb.TransferLeaderResponse, error) {
	r, err := s.transfer(ctx, q)
	if err != nil {
		return nil, api.Status(err)
	}
	return r, nil
}

func (s *adminService) transfer(ctx context.Context, q *pb.TransferLeaderRequest) (*pb.TransferLeaderResponse, error) {
	ctx, cancel := beforeDeadline(ctx)
	defer cancel()
	var sh *pb.ShardInfo // as last seen
	for first := true; ; first = false {
		v, err := s.cluster.view(ctx, replicasOfShards(shard.ID(q.Shard)))
		if ctx.Err() != nil && !first {
			return nil, transferTimedOut(sh, q.TargetNode)
		}
		if err != nil {
			return nil, err
		}
		var target shard.ReplicaID
		sh, target, err = v.checkTransfer(q, first)
		switch {
		case err != nil:
			return nil, err
		case q.DryRun:
			return &pb.TransferLeaderResponse{Forecast: forecastTransfer(sh, q.TargetNode)}, nil
		case sh.LeaderNode == q.TargetNode:
			return &pb.TransferLeaderResponse{LeaderNode: q.TargetNode, Term: sh.Term}, nil
		case sh.LeaderNode != 0:
			s.handOver(ctx, sh, target)
		}
		select {
		case <-ctx.Done():
			return nil, transferTimedOut(sh, q.TargetNode)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// transferTimedOut says why a node does not lead a shard in the end.
func transferTimedOut(sh *pb.ShardInfo, target uint64) error {
	if sh.LeaderNode == 0 {
		return &shard.NotLeaderError{Shard: shard.ID(sh.Descriptor_.Id)}
	}
	return &shard.InternalError{Reason: "node " + shard.NodeID(target).String() + " did not take over in time; shard show names the leader"}
}

// transferTarget returns the shard's voter on the given node.
func transferTarget(sh *pb.ShardInfo, toNode uint64) (shard.ReplicaID, error) {
	for _, r := range sh.Descriptor_.Replicas {
		if r.Node != toNode {
			continue
		}
		if shard.Role(r.Role) != shard.Voter {
			return 0, invalidf("--to", "node %d has a replica that does not vote (%v)", toNode, shard.Role(r.Role))
		}
		return shard.ReplicaID(r.Id), nil
	}
	return 0, invalidf("--to", "node %d has no replica of the shard; `kiloraft shard show` lists them", toNode)
}

// handOver asks the leader once. The next view shows whether it worked.
func (s *adminService) handOver(ctx context.Context, sh *pb.ShardInfo, target shard.ReplicaID) {
	asked := make(chan struct{})
	address := s.cluster.node.Address(shard.NodeID(sh.LeaderNode))
	s.cluster.peers.TransferLeadership(address, shard.ID(sh.Descriptor_.Id), target, reportTimeout, func(error) { close(asked) })
	select {
	case <-asked:
	case <-ctx.Done():
	}
}
