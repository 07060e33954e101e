package server

// A node has the metrics that etcd's standard alerts and dashboard read (its mixin). An alert on a metric that does not
// exist stays silent. Package etcdapi has those about calls and the leader's changes.

import (
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/etcdapi"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

// etcdNames has the rows of package node's tables that also appear under a name of etcd.
var etcdNames = map[string]string{
	"keys_put_total":            "etcd_mvcc_put_total",
	"keys_deleted_total":        "etcd_mvcc_delete_total",
	"leases_granted_total":      "etcd_debugging_lease_granted_total",
	"usable_bytes":              "etcd_server_quota_backend_bytes",
	"peer_sent_bytes_total":     "etcd_network_peer_sent_bytes_total",
	"peer_received_bytes_total": "etcd_network_peer_received_bytes_total",
}

// memberLabel returns a node's member ID as etcd writes it.
func memberLabel(cluster shard.ClusterID, active clusterversion.Version, id shard.NodeID) string {
	return strconv.FormatUint(clusterid.MemberID(cluster, active, id), 16)
}

// collectLeader sends its series from the start of the process. A node that waits for its cluster can be scraped, so only
// the alert on a missing leader can tell that it serves nothing. As in Status, the leader is that of the meta shard.
func (h *health) collectLeader(out scrape) {
	var has, leads bool
	if n := h.node.Load(); n != nil && !n.CutOff() { // or else what it believes of the leader may be stale
		leader, _ := n.MetaLeader()
		has = leader != 0 && n.Founding().Err() == nil && n.Members().Hold() == nil
		meta, here := n.Store().Replica(shard.MetaID)
		leads = has && here && meta.Leadership().Leading
	}
	oneIf := map[bool]float64{true: 1}
	out.gauge("etcd_server_has_leader", nil, oneIf[has],
		"Whether the meta shard has a leader that responds to this node (1) or not (0).")
	out.gauge("etcd_server_is_leader", nil, oneIf[leads], "Whether this node leads the meta shard (1) or not (0).")
}

// collectEtcd sends the other metrics that only etcd's names have.
func (s *server) collectEtcd(out scrape, storeBytes float64) {
	id := memberLabel(s.identity.Cluster, s.engine.Gate().State().Active, s.identity.Node)
	out.gauge("etcd_server_id", prometheus.Labels{"server_id": id}, 1,
		"Always 1. The server_id label holds this node's member ID in hexadecimal.")
	self := s.node.Members().Known().Find(s.identity.Node)
	out.gauge("etcd_server_is_learner", nil, map[bool]float64{true: 1}[self != nil && self.IsLearner()],
		"Whether this member is listed as a learner (1) or not (0).")
	out.gauge("etcd_server_version", prometheus.Labels{"server_version": etcdapi.Version}, 1,
		"Always 1. The server_version label holds the etcd version whose API this node serves.")
	out.gauge("etcd_cluster_version", prometheus.Labels{"cluster_version": etcdapi.MinorVersion}, 1,
		"Always 1. The cluster_version label holds the major and minor etcd version whose API this node serves.")
	out.gauge("etcd_mvcc_db_total_size_in_bytes", nil, storeBytes, "Size of the store on disk.")
	out.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", nil, storeBytes,
		"Size of the store on disk. Equals etcd_mvcc_db_total_size_in_bytes, because the store needs no "+
			"defragmentation.")
	syncs, commits := s.engine.Durations()
	out.seconds("etcd_disk_wal_fsync_duration_seconds", syncs, "Latency of write-ahead log syncs.")
	out.seconds("etcd_disk_backend_commit_duration_seconds", commits,
		"Latency of storage engine commits that do not wait for a sync, such as those that apply log entries. "+
			"Includes write stalls.")
	watches, unread := s.callers.Watches(etcdpb.Watch_Watch_FullMethodName[1:])
	out.gauge("etcd_debugging_mvcc_watcher_total", nil, float64(watches), "Number of etcd API watches on this node.")
	out.gauge("etcd_debugging_mvcc_slow_watcher_total", nil, float64(unread),
		"Number of etcd API watches on this node whose client has not read for at least a second.")
	out.counter("etcd_server_slow_apply_total", nil, float64(s.callers.SlowCalls()),
		"Total number of calls that exceeded the slow request threshold.")
	s.probes.collect(out, s.identity.Node, s.node.Addresses())
}

// seconds sends a histogram of nanoseconds in seconds. It keeps a bucket if its bound is half as much again as the last
// one, from a millisecond on: Pebble has a hundred buckets.
func (out scrape) seconds(name string, nanoseconds *dto.Histogram, help string) {
	const second = float64(time.Second)
	buckets, next := map[float64]uint64{}, float64(time.Millisecond)
	for _, b := range nanoseconds.GetBucket() {
		if b.GetUpperBound() >= next {
			buckets[b.GetUpperBound()/second], next = b.GetCumulativeCount(), 1.5*b.GetUpperBound()
		}
	}
	out <- prometheus.MustNewConstHistogram(prometheus.NewDesc(name, help, nil, nil),
		nanoseconds.GetSampleCount(), nanoseconds.GetSampleSum()/second, buckets)
}

// inactiveAfterProbes is how many unanswered probes make a peer inactive. They take 5 seconds, as etcd's timeout does.
const inactiveAfterProbes = 10

// probeMetrics implements peers.ProbeObserver. It has three series for each other node of the cluster.
type probeMetrics struct {
	cluster    shard.ClusterID
	gate       *clusterversion.Gate
	roundTrips *prometheus.HistogramVec
	failures   *prometheus.CounterVec

	mu sync.Mutex
	// nodes has those with series, and for each the number of probes that it may still miss before it is inactive.
	nodes map[shard.NodeID]int
	// labeledAt is the cluster version whose member IDs the series have.
	labeledAt clusterversion.Version
}

func newProbeMetrics(cluster shard.ClusterID, gate *clusterversion.Gate) *probeMetrics {
	return &probeMetrics{
		cluster:   cluster,
		gate:      gate,
		labeledAt: gate.State().Active,
		nodes:     map[shard.NodeID]int{},
		roundTrips: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_network_peer_round_trip_time_seconds", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
			Help: "Round-trip time of probes to a peer. Probes are sent along with raft messages.",
		}, []string{"To"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_network_peer_sent_failures_total",
			Help: "Total number of probes that could not be sent to a peer. Probes are sent twice per second.",
		}, []string{"To"}),
	}
}

func (m *probeMetrics) ProbeSent(target shard.NodeID, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nodes[target] = max(m.nodes[target]-1, 0)
	failures := m.failures.WithLabelValues(memberLabel(m.cluster, m.labeledAt, target))
	if !ok {
		failures.Inc()
	}
}

func (m *probeMetrics) ProbeAnswered(target shard.NodeID, roundTrip time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nodes[target] = inactiveAfterProbes
	m.roundTrips.WithLabelValues(memberLabel(m.cluster, m.labeledAt, target)).Observe(roundTrip.Seconds())
}

// collect drops the series of nodes that have left the cluster or got another member ID, and sends the others.
func (m *probeMetrics) collect(out scrape, self shard.NodeID, cluster map[shard.NodeID]string) {
	m.mu.Lock()
	active := m.gate.State().Active
	for id := range m.nodes {
		_, listed := cluster[id]
		if label := memberLabel(m.cluster, m.labeledAt, id); !listed || label != memberLabel(m.cluster, active, id) {
			m.roundTrips.DeleteLabelValues(label)
			m.failures.DeleteLabelValues(label)
		}
		if !listed {
			delete(m.nodes, id)
		}
	}
	m.labeledAt = active
	nodes := maps.Clone(m.nodes) // a scrape may block
	m.mu.Unlock()
	local := memberLabel(m.cluster, active, self)
	for id, left := range nodes {
		labels := prometheus.Labels{"Local": local, "Remote": memberLabel(m.cluster, active, id)}
		out.gauge("etcd_network_active_peers", labels, float64(min(left, 1)),
			"Whether a peer has answered a probe in the last 5 seconds (1) or not (0).")
	}
	m.roundTrips.Collect(out)
	m.failures.Collect(out)
}
