package etcdapi

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	requestsMetric = prometheus.NewDesc("kiloraft_etcd_requests_total", "Calls of etcd's API that have ended, by method and gRPC code.", []string{"method", "code"}, nil)
	// handledMetric is requestsMetric under etcd's name, which common alerts read.
	handledMetric = prometheus.NewDesc("grpc_server_handled_total", "The same as kiloraft_etcd_requests_total.", []string{"grpc_type", "grpc_service", "grpc_method", "grpc_code"}, nil)
	memoryMetric  = prometheus.NewDesc("kiloraft_etcd_memory_bytes", "Memory that calls of etcd's API and their unsent responses hold.", nil, nil)
	budgetMetric  = prometheus.NewDesc("kiloraft_etcd_memory_budget_bytes", "Budget of that memory. One connection gets at most half of it.", nil, nil)

	methodLabels  = []string{"grpc_type", "grpc_service", "grpc_method"}
	startedMetric = prometheus.NewDesc("grpc_server_started_total", "Calls that have begun.", methodLabels, nil)
	inMetric      = prometheus.NewDesc("etcd_network_client_grpc_received_bytes_total", "Bytes of requests.", nil, nil)
	outMetric     = prometheus.NewDesc("etcd_network_client_grpc_sent_bytes_total", "Bytes of responses.", nil, nil)
	failedMetric  = prometheus.NewDesc("etcd_server_proposals_failed_total",
		"Calls that may write, and have ended without an outcome: unavailable, timed out or canceled.", nil, nil)
	leadersMetric = prometheus.NewDesc("etcd_server_leader_changes_seen_total",
		"New leaders of the meta shard that this node has seen. It looks twice a second.", nil, nil)
)

// proposing has the methods for which etcd proposes a log entry, without those of administrators.
var proposing = []string{
	pb.KV_Put_FullMethodName, pb.KV_DeleteRange_FullMethodName, pb.KV_Txn_FullMethodName, pb.KV_Compact_FullMethodName,
	pb.Lease_LeaseGrant_FullMethodName, pb.Lease_LeaseRevoke_FullMethodName,
}

func newDurations() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "grpc_server_handling_seconds", Help: "Unary calls, without those that wait for other clients.",
	}, methodLabels)
}

// durationsOf is rpc.Config.Durations.
func (s *Server) durationsOf(m *rpc.Method) prometheus.Observer {
	return s.durations.WithLabelValues(labelsOf(m)...)
}

// Describe implements prometheus.Collector.
func (s *Server) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{requestsMetric, handledMetric, memoryMetric, budgetMetric, startedMetric,
		inMetric, outMetric, failedMetric, leadersMetric} {
		out <- d
	}
	s.durations.Describe(out)
}

// Collect implements prometheus.Collector. It may be called once Register has returned.
func (s *Server) Collect(out chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, n uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	var received, sent, failed uint64
	for _, m := range slices.Concat(s.calls.Methods(), s.guests.Methods()) {
		if m.Started.Load() == 0 {
			continue
		}
		labels := labelsOf(m)
		for code := range codes.Code(len(m.Ended)) {
			n := m.Ended[code].Load()
			if n > 0 {
				counter(requestsMetric, n, m.Name[1:], code.String())
			}
			if n > 0 || code == codes.OK { // the dashboard subtracts it from the calls that have begun
				counter(handledMetric, n, append(labels, code.String())...)
			}
		}
		counter(startedMetric, m.Started.Load(), labels...) // read last, so that it is not below those that have ended
		received, sent = received+m.ReceivedBytes.Load(), sent+m.SentBytes.Load()
		if slices.Contains(proposing, m.Name) {
			failed += m.Ended[codes.Unavailable].Load() + m.Ended[codes.DeadlineExceeded].Load() +
				m.Ended[codes.Canceled].Load()
		}
	}
	counter(inMetric, received)
	counter(outMetric, sent)
	counter(failedMetric, failed)
	counter(leadersMetric, s.leaders.changes.Load())
	s.durations.Collect(out)
	bytes, _ := s.budget.Usage()
	out <- prometheus.MustNewConstMetric(memoryMetric, prometheus.GaugeValue, float64(bytes))
	out <- prometheus.MustNewConstMetric(budgetMetric, prometheus.GaugeValue, float64(s.budget.BytesMax()))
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
