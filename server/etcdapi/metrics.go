package etcdapi

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/server/internal/rpc"
)

var (
	requestsMetric = prometheus.NewDesc("kiloraft_etcd_requests_total", "Calls of etcd's API that have ended, by method and gRPC code.", []string{"method", "code"}, nil)
	// handledMetric is requestsMetric under etcd's name, which common alerts read.
	handledMetric = prometheus.NewDesc("grpc_server_handled_total", "The same as kiloraft_etcd_requests_total.", []string{"grpc_type", "grpc_service", "grpc_method", "grpc_code"}, nil)
	memoryMetric  = prometheus.NewDesc("kiloraft_etcd_memory_bytes", "Memory that calls of etcd's API and their unsent responses hold.", nil, nil)
	budgetMetric  = prometheus.NewDesc("kiloraft_etcd_memory_budget_bytes", "Budget of that memory. One connection gets at most half of it.", nil, nil)
)

// Describe implements prometheus.Collector.
func (s *Server) Describe(out chan<- *prometheus.Desc) {
	out <- requestsMetric
	out <- handledMetric
	out <- memoryMetric
	out <- budgetMetric
}

// Collect implements prometheus.Collector. It may be called once Register has returned.
func (s *Server) Collect(out chan<- prometheus.Metric) {
	for _, m := range slices.Concat(s.calls.Methods(), s.guests.Methods()) {
		service, name, _ := strings.Cut(m.Name[1:], "/")
		for code := range m.Ended {
			if n := m.Ended[code].Load(); n > 0 {
				out <- prometheus.MustNewConstMetric(requestsMetric, prometheus.CounterValue, float64(n), m.Name[1:], codes.Code(code).String())
				out <- prometheus.MustNewConstMetric(handledMetric, prometheus.CounterValue, float64(n), kindOf(m), service, name, codes.Code(code).String())
			}
		}
	}
	bytes, _ := s.budget.Usage()
	out <- prometheus.MustNewConstMetric(memoryMetric, prometheus.GaugeValue, float64(bytes))
	out <- prometheus.MustNewConstMetric(budgetMetric, prometheus.GaugeValue, float64(s.budget.BytesMax()))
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
