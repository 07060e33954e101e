package admin

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/ask"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// catalogTimeout bounds the read of the nodes' records for a cluster view, as half of the caller's time does.
// Without an answer the view has only what the nodes report. If the meta shard answers, it has directoryTimeout
// for the directory, which may have thousands of records.
const (
	catalogTimeout   = time.Second
	directoryTimeout = 3 * time.Second
)

// reportTimeout bounds a node's report, with replicaReportTimeout more for each replica in it. A node that
// takes longer counts as silent. One that has been silent before gets silentReportTimeout.
const (
	reportTimeout        = 2 * time.Second
	replicaReportTimeout = 200 * time.Microsecond
	silentReportTimeout  = time.Second
)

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
func (s *Service) view(ctx context.Context, query node.ReportQuery) (*clusterView, error) {
	v := &clusterView{cluster: s.cfg.Identity.Cluster, self: s.cfg.Identity.Node, nodes: make(map[uint64]*pb.NodeAddress), states: make(map[uint64]shard.NodeState), reports: make(map[uint64]*pb.NodeReportResponse)}
	for id, address := range s.cfg.Node.Addresses() {
		v.nodes[uint64(id)] = &pb.NodeAddress{NodeId: uint64(id), Address: address}
	}
	v.roster = s.cfg.Roster()
	records := make(chan []router.NodeRecord, 1)
	go func() { records <- s.nodeRecords(ctx) }()
	asked := maps.Clone(v.nodes)
	s.addReports(ctx, v, asked, query)
	known := <-records
	v.metaSilent = known == nil
	if v.metaSilent && ctx.Err() == nil {
		v.recordedLocalities = map[uint64]shard.Locality{}
		for id := range v.nodes {
			v.recordedLocalities[id] = s.cfg.StoredLocality(shard.NodeID(id))
		}
	}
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
func (s *Service) addDirectory(ctx context.Context, v *clusterView, query node.ReportQuery) {
	if !v.metaSilent {
		v.directory = s.directory(ctx)
		v.metaSilent = v.directory == nil
	}
	if query.LeadingOnly && (v.metaSilent || hasGap(v.merge())) {
		query.LeadingOnly, query.Revisions = false, false
		answering := maps.Clone(v.nodes)
		maps.DeleteFunc(answering, func(id uint64, _ *pb.NodeAddress) bool { return v.reports[id] == nil })
		s.addReports(ctx, v, answering, query)
	}
}

// addReports adds the reports that arrive in time, this node's own included.
func (s *Service) addReports(ctx context.Context, v *clusterView, nodes map[uint64]*pb.NodeAddress, query node.ReportQuery) {
	addresses := make(map[shard.NodeID]string)
	for id, n := range nodes {
		if id == uint64(v.self) || n.Address != "" {
			addresses[shard.NodeID(id)] = n.Address
		}
	}
	ask.Wait(v.cluster, addresses, func(id shard.NodeID, address string) (*pb.NodeReportResponse, error) {
		if id == v.self {
			return Report(ctx, s.cfg.Node, query)
		}
		return await.Result(ctx, func(done func(*pb.NodeReportResponse, error)) {
			s.cfg.Peers.Report(address, query, s.reportTimeout(id, &query), done)
		})
	}, func(id shard.NodeID, r *pb.NodeReportResponse, err error) {
		if err == nil {
			r.NoRevisions = r.NoRevisions || v.reports[uint64(id)].GetNoRevisions() // a second report does not try again
			v.reports[uint64(id)] = r
		}
	})
}

// reportTimeout returns how long a node may take for its report.
func (s *Service) reportTimeout(id shard.NodeID, query *node.ReportQuery) time.Duration {
	switch {
	case !s.cfg.SupportedBy(id):
		return silentReportTimeout
	case query.Replicas: // other nodes have about as many as this one
		return reportTimeout + time.Duration(len(s.cfg.Store.Replicas()))*replicaReportTimeout
	}
	return reportTimeout
}

// Report returns a node's own report with the explanations that the query asks for.
func Report(ctx context.Context, n Node, q node.ReportQuery) (*pb.NodeReportResponse, error) {
	report := n.Report(q)
	if q.Revisions && report.Node.GetLeaders() > 0 {
		_, err := awaitFor(ctx, catalogTimeout, n.Revisions().Newest)
		report.NoRevisions = err != nil && !errors.Is(err, shard.ErrStandby) // then the oracle has responded
	}
	return await.Result(ctx, func(done func(*pb.NodeReportResponse, error)) {
		n.Explain(q, report, func(r *pb.NodeReportResponse) { done(r, nil) })
	})
}

// nodeRecords returns nil if the meta shard does not answer in time.
func (s *Service) nodeRecords(ctx context.Context) []router.NodeRecord {
	records, err := awaitFor(ctx, catalogTimeout, s.cfg.Catalog.ListNodes)
	if err != nil {
		return nil
	}
	return records
}

// directory returns nil if the meta shard does not answer in time.
func (s *Service) directory(ctx context.Context) []*pb.Descriptor {
	rows, err := awaitFor(ctx, directoryTimeout, s.cfg.Catalog.ListDirectory)
	if err != nil {
		return nil
	}
	descriptors := make([]*pb.Descriptor, len(rows))
	for i := range rows {
		descriptors[i] = api.FromDescriptor(&rows[i].Descriptor)
	}
	return descriptors
}

// awaitFor is await.Result for at most timeout, and half of the time that the caller has.
func awaitFor[T any](ctx context.Context, timeout time.Duration, start func(done func(T, error))) (T, error) {
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return await.Result(ctx, start)
}
