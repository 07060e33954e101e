package admin

import (
	"context"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

func (s *Service) Status(ctx context.Context, q *pb.StatusRequest) (*pb.StatusResponse, error) {
	joinAnswers := s.askJoinList()
	query := allWithKeys
	query.Revisions = true
	v, err := settledView(ctx, leaderlessWait, func() (*clusterView, error) { return s.view(ctx, query) }, (*clusterView).lacksOnlyLeaders)
	if err != nil {
		return nil, err
	}
	v.joining = v.findJoining(joinAnswers(), slices.Contains(s.cfg.Join, s.cfg.Advertise))
	r := v.status()
	if err := s.cfg.Founding(); err != nil {
		r.Healthy, r.Problems = false, append(r.Problems, err.Error())
		if len(r.Joining) == 0 { // so that `status --wait` goes on waiting
			r.Joining = []string{s.cfg.Advertise}
		}
	}
	view, _ := s.cfg.Node.Policy().View()
	r.AuthEnabled = view.Policy().Enabled
	if !v.metaSilent {
		s.addRevisions(ctx, r)
		s.addBackup(ctx, v, r)
		s.addStandby(ctx, r)
	}
	s.addLimits(v, r)
	if q.Shards {
		r.ShardInfos = v.shards()
	}
	return r, nil
}

func (s *Service) ListNodes(ctx context.Context, _ *pb.ListNodesRequest) (*pb.ListNodesResponse, error) {
	v, err := s.view(ctx, node.ReportQuery{Placement: true})
	if err != nil {
		return nil, err
	}
	nodes := v.nodeInfos()
	for _, n := range nodes {
		n.RoundTrips, n.SlowPeers = v.reports[n.Id].GetRoundTrips(), v.reports[n.Id].GetSlowPeers()
	}
	if !v.metaSilent {
		s.addRecordedEtcdURLs(ctx, nodes)
	}
	return &pb.ListNodesResponse{Nodes: nodes}, nil
}

// addRecordedEtcdURLs completes the nodes that do not answer, if the meta shard does so in time. The others have reported their URLs.
func (s *Service) addRecordedEtcdURLs(ctx context.Context, nodes []*pb.NodeInfo) {
	silent := slices.DeleteFunc(slices.Clone(nodes), (*pb.NodeInfo).GetLive)
	if len(silent) == 0 {
		return
	}
	urls, _ := awaitFor(ctx, catalogTimeout, s.cfg.Catalog.ListEtcdURLs)
	for _, n := range silent {
		n.EtcdUrls = urls[shard.NodeID(n.Id)]
	}
}
