package server

import (
	"context"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/admin/history"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
)

// historyRecordsTimeout bounds the wait for the meta shard. Without it a heat map names no shards, and has no events.
const historyRecordsTimeout = 2 * time.Second

func (s *server) newRecorder() *history.Recorder {
	return history.NewRecorder(history.RecorderConfig{
		Cluster: s.identity.Cluster, Node: s.identity.Node, Restarted: s.identity.Incarnation > 1,
		Meter: s.node.Store().Traffic(), Now: s.env.Now, CPUSeconds: processCPUSeconds, Addresses: s.node.Addresses,
		Syncs: s.engine.WALSyncs, Calls: s.callers,
		Gauges: func() history.Gauges {
			info := s.node.Report(node.ReportQuery{LeadingOnly: true}).Node // the cheapest report
			return history.Gauges{DiskBytes: float64(info.Bytes), Leaders: float64(info.Leaders),
				MemoryBytes: residentBytes(), Watches: float64(s.node.Store().WatchStats().Subscriptions)}
		},
	}, s.env.Uint64())
}

// record records the node's history until ctx ends. It wakes at the same moments as the node's other periodic work.
func (s *server) record(ctx context.Context) error {
	overloads := overloadLog{log: s.log, clock: incident.Clock{Now: s.env.Now, UnixNow: unixNow},
		monitor: s.node.Overload(), callers: s.callers}
	for {
		select {
		case <-time.After(env.UntilNext(s.env, history.Interval)):
			s.recorder.Record()
			s.observeCluster()
			overloads.observe()
		case <-ctx.Done():
			return nil
		}
	}
}

// observeCluster shows the journal the nodes and the leaders.
func (s *server) observeCluster() {
	nodes := map[shard.NodeID]history.NodeState{}
	for id, known := range s.node.Introduce().Nodes {
		nodes[id] = history.NodeState{Incarnation: known.Incarnation, Heard: s.node.Host().SupportedBy(id)}
	}
	s.journal.Observe(nodes, func(yield func(shard.ID, shard.NodeID) bool) {
		for _, r := range s.node.Store().Replicas() {
			if !yield(r.Group().Shard(), r.Leadership().Node) {
				return
			}
		}
	})
}

// residentBytes returns the memory of this process. Where the system does not tell it, that of Go's runtime stands in.
func residentBytes() float64 {
	if process, err := procfs.Self(); err == nil {
		if stat, err := process.Stat(); err == nil {
			return float64(stat.ResidentMemory())
		}
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.Sys - m.HeapReleased)
}

// copyHistories copies the histories of all nodes until ctx ends. It may wait for them, so record does not do it.
func (s *server) copyHistories(ctx context.Context) error {
	for {
		select {
		case <-time.After(env.UntilNext(s.env, history.CopyInterval)):
			s.history.Copy(ctx)
		case <-ctx.Done():
			return nil
		}
	}
}

func (s *server) newHistory() *history.Service {
	return history.NewService(history.Config{Recorder: s.recorder, Journal: s.journal,
		Ask: s.peers.nodeHistory, Heard: s.node.Host().SupportedBy, Shards: s.listShards, WallClock: time.Now,
		ShardEvents: history.ShardEvents{Stored: s.listShardEvents, Unstored: s.node.UnstoredShardEvents,
			AreStored: s.node.StoresShardEvents},
		ClusterEvents: history.ClusterEvents{Stored: s.listClusterEvents, AreStored: s.node.StoresClusterEvents}})
}

// listClusterEvents is history.ClusterEvents.Stored.
func (s *server) listClusterEvents(ctx context.Context) (catalog.Stored[catalog.ClusterEvent], error) {
	ctx, cancel := context.WithTimeout(ctx, historyRecordsTimeout)
	defer cancel()
	return await.Result(ctx, s.node.Catalog().ListClusterEvents)
}

// listShardEvents is history.ShardEvents.Stored.
func (s *server) listShardEvents(ctx context.Context) (catalog.StoredEvents, error) {
	ctx, cancel := context.WithTimeout(ctx, historyRecordsTimeout)
	defer cancel()
	return await.Result(ctx, s.node.Catalog().ListEvents)
}

// listShards is history.Config.Shards.
func (s *server) listShards(ctx context.Context) (shards []*pb.Descriptor) {
	ctx, cancel := context.WithTimeout(ctx, historyRecordsTimeout)
	defer cancel()
	rows, err := await.Result(ctx, s.node.Catalog().ListDirectory)
	if err != nil {
		return nil
	}
	for i := range rows {
		shards = append(shards, api.FromDescriptor(&rows[i].Descriptor))
	}
	return shards
}

func (p *peerClient) nodeHistory(ctx context.Context, address string, q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error) {
	conn, err := p.conn(address)
	if err != nil {
		return nil, err
	}
	return pb.NewPeerClient(conn).NodeHistory(ctx, q)
}

func (s *peerService) NodeHistory(_ context.Context, q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error) {
	return s.history.NodeHistory(q)
}

var (
	durationMetric = prometheus.NewDesc("kiloraft_request_duration_seconds",
		"Latency of successful reads and writes on this node, from arrival at the shard to the response. A batch "+
			"or a scan page counts as one request.", []string{"kind"}, nil)
	errorsMetric = prometheus.NewDesc("kiloraft_request_errors_total",
		"Total number of read and write attempts that failed on this node for a server-side reason, such as a "+
			"missing leader, overload or a full disk. Most are retried.", []string{"kind"}, nil)
)

// The histogram of /metrics has every power of two from 125 µs to 16 s.
const firstMetricBucket, lastMetricBucket = 5 * traffic.BucketsPerOctave, 22 * traffic.BucketsPerOctave

// trafficCollector exports a node's reads and writes.
type trafficCollector struct{ meter *traffic.Meter }

// Describe implements prometheus.Collector.
func (trafficCollector) Describe(out chan<- *prometheus.Desc) {
	out <- durationMetric
	out <- errorsMetric
}

// Collect implements prometheus.Collector.
func (c trafficCollector) Collect(out chan<- prometheus.Metric) {
	for kind, counts := range map[string]traffic.Counts{"read": c.meter.Reads.Counts(), "write": c.meter.Writes.Counts()} {
		var total uint64
		below := map[float64]uint64{}
		for bucket, n := range counts.Served {
			if bucket%traffic.BucketsPerOctave == 0 && firstMetricBucket <= bucket && bucket <= lastMetricBucket {
				below[traffic.BucketStart(bucket)] = total
			}
			total += n
		}
		out <- prometheus.MustNewConstHistogram(durationMetric, total, counts.Seconds, below, kind)
		out <- prometheus.MustNewConstMetric(errorsMetric, prometheus.CounterValue, float64(counts.Errors), kind)
	}
}
