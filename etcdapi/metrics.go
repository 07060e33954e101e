package etcdapi

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	requestsMetric = prometheus.NewDesc("kiloraft_etcd_requests_total",
		"Total number of completed etcd API calls, by method and gRPC code.", []string{"method", "code"}, nil)
	// handledMetric is requestsMetric under etcd's name, which common alerts read.
	handledMetric = prometheus.NewDesc("grpc_server_handled_total",
		"Total number of completed etcd API calls. Equivalent to kiloraft_etcd_requests_total.",
		[]string{"grpc_type", "grpc_service", "grpc_method", "grpc_code"}, nil)
	memoryMetric = prometheus.NewDesc("kiloraft_etcd_memory_bytes",
		"Memory held by etcd API calls and their unsent responses.", nil, nil)
	budgetMetric = prometheus.NewDesc("kiloraft_etcd_memory_budget_bytes",
		"Memory budget for etcd API calls and their unsent responses. A single connection can use at most half of "+
			"the budget.", nil, nil)

	methodLabels  = []string{"grpc_type", "grpc_service", "grpc_method"}
	startedMetric = prometheus.NewDesc("grpc_server_started_total",
		"Total number of etcd API calls started.", methodLabels, nil)
	inMetric = prometheus.NewDesc("etcd_network_client_grpc_received_bytes_total",
		"Total bytes received in etcd API requests.", nil, nil)
	outMetric = prometheus.NewDesc("etcd_network_client_grpc_sent_bytes_total",
		"Total bytes sent in etcd API responses.", nil, nil)
	failedMetric = prometheus.NewDesc("etcd_server_proposals_failed_total",
		"Total number of etcd API calls that can write and that returned without an outcome: unavailable, timed "+
			"out or canceled.", nil, nil)
	leadersMetric = prometheus.NewDesc("etcd_server_leader_changes_seen_total",
		"Total number of meta shard leader changes seen by this node, which checks twice per second.", nil, nil)
	pendingMetric = prometheus.NewDesc("etcd_server_proposals_pending",
		"Number of in-flight etcd API calls that can write.", nil, nil)
	rangesMetric = prometheus.NewDesc("etcd_mvcc_range_total",
		"Total number of Range and RangeStream calls served.", nil, nil)
	txnsMetric = prometheus.NewDesc("etcd_mvcc_txn_total", "Total number of Txn calls served.", nil, nil)
)

// The counters of these services begin at 0 for the codes that etcd's alerts read. rate() misses the first failures of
// a series that begins at 1.
var (
	alertedServices = []string{
		pb.KV_ServiceDesc.ServiceName, pb.Watch_ServiceDesc.ServiceName, pb.Lease_ServiceDesc.ServiceName,
	}
	alertedCodes = []codes.Code{codes.Unknown, codes.FailedPrecondition, codes.ResourceExhausted, codes.Internal,
		codes.Unavailable, codes.DataLoss, codes.DeadlineExceeded}
)

// proposing has the methods for which etcd proposes a log entry, without those of administrators.
var proposing = []string{
	pb.KV_Put_FullMethodName, pb.KV_DeleteRange_FullMethodName, pb.KV_Txn_FullMethodName, pb.KV_Compact_FullMethodName,
	pb.Lease_LeaseGrant_FullMethodName, pb.Lease_LeaseRevoke_FullMethodName,
}

func newDurations() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "grpc_server_handling_seconds", Help: "Latency of unary etcd API calls, excluding calls that wait " +
			"for other clients.",
	}, methodLabels)
}

// durationsOf is rpc.Config.Durations.
func (s *Server) durationsOf(m *rpc.Method) prometheus.Observer {
	return s.durations.WithLabelValues(labelsOf(m)...)
}

// Describe implements prometheus.Collector.
func (s *Server) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{requestsMetric, handledMetric, memoryMetric, budgetMetric, startedMetric,
		inMetric, outMetric, failedMetric, leadersMetric, pendingMetric, rangesMetric, txnsMetric} {
		out <- d
	}
	s.durations.Describe(out)
}

// Collect implements prometheus.Collector. It may be called once Register has returned.
func (s *Server) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, n uint64) { out <- newCounter(d, n) }
	var received, sent, failed, pending uint64
	served := map[string]uint64{}
	for _, m := range s.calls.Methods() {
		open := collectMethod(out, m)
		served[m.Name] = m.Ended[codes.OK].Load()
		received, sent = received+m.ReceivedBytes.Load(), sent+m.SentBytes.Load()
		if slices.Contains(proposing, m.Name) {
			pending += open
			failed += m.Ended[codes.Unavailable].Load() + m.Ended[codes.DeadlineExceeded].Load() +
				m.Ended[codes.Canceled].Load()
		}
	}
	out <- prometheus.MustNewConstMetric(pendingMetric, prometheus.GaugeValue, float64(pending))
	counter(rangesMetric, served[pb.KV_Range_FullMethodName]+served[pb.KV_RangeStream_FullMethodName])
	counter(txnsMetric, served[pb.KV_Txn_FullMethodName])
	counter(inMetric, received)
	counter(outMetric, sent)
	counter(failedMetric, failed)
	counter(leadersMetric, s.leaders.changes.Load())
	s.durations.Collect(out)
	bytes, _ := s.budget.Usage()
	out <- prometheus.MustNewConstMetric(memoryMetric, prometheus.GaugeValue, float64(bytes))
	out <- prometheus.MustNewConstMetric(budgetMetric, prometheus.GaugeValue, float64(s.budget.BytesMax()))
}

// collectMethod sends the series of a method, and returns how many of its calls are open.
func collectMethod(out chan<- prometheus.Metric, m *rpc.Method) (open uint64) {
	alerted := slices.Contains(alertedServices, m.Service)
	if m.Started.Load() == 0 && !alerted {
		return 0
	}
	labels, ended := labelsOf(m), uint64(0)
	for code := range codes.Code(len(m.Ended)) {
		n := m.Ended[code].Load()
		ended += n
		if n > 0 {
			out <- newCounter(requestsMetric, n, m.Name[1:], code.String())
		}
		// The dashboard subtracts OK from the calls that have begun.
		if n > 0 || code == codes.OK || (alerted && slices.Contains(alertedCodes, code)) {
			out <- newCounter(handledMetric, n, append(labels, code.String())...)
		}
	}
	started := m.Started.Load() // read last, so that it is not below those that have ended
	out <- newCounter(startedMetric, started, labels...)
	return started - ended
}

func newCounter(d *prometheus.Desc, n uint64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
}

// labelsOf returns the values of methodLabels.
func labelsOf(m *rpc.Method) []string {
	service, name, _ := strings.Cut(m.Name[1:], "/")
	return []string{kindOf(m), service, name}
}

// kindOf returns the label grpc_type of a method.
func kindOf(m *rpc.Method) string {
	switch {
	case m.Unary:
		return "unary"
	case m.ClientStreams:
		return "bidi_stream"
	}
	return "server_stream"
}

// leaderChanges counts the leaders of the meta shard. A leader that wins another election counts again, as in etcd.
type leaderChanges struct {
	changes atomic.Uint64
	term    uint64 // of the last one
}

// see is called by one goroutine.
func (l *leaderChanges) see(leader shard.NodeID, term uint64) {
	if leader != 0 && term > l.term {
		l.term = term
		l.changes.Add(1)
	}
}
