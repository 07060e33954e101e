package server

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
)

// newMetrics returns the metrics of the process. Those of the node are added when it has started.
func newMetrics() *prometheus.Registry {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}

// collector is a function that reads metrics when they are scraped.
type collector func(scrape)

// Describe sends nothing, which makes the collector an unchecked one: its metrics are known only when they are read.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

// scrape takes the series of one scrape. Labels are optional.
type scrape chan<- prometheus.Metric

func (out scrape) gauge(name string, labels prometheus.Labels, value float64, help string) {
	out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue, value)
}

func (out scrape) counter(name string, labels prometheus.Labels, value float64, help string) {
	out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.CounterValue, value)
}

// collectNode sends the tables of package node, the totals of the node's report, and etcd's metrics.
func (s *server) collectNode(out scrape) {
	report := s.node.Report(node.ReportQuery{LeadingOnly: true}).Node // it need not read the tables as well
	out.gauge("kiloraft_shards", nil, float64(report.Shards), "Number of replicas on this node.")
	out.gauge("kiloraft_leaders", nil, float64(report.Leaders), "Number of shards led by this node.")
	out.gauge("kiloraft_log_bytes", nil, float64(report.LogBytes), "Size of all raft logs on this node.")
	out.gauge("kiloraft_disk_bytes", nil, float64(report.Bytes), "Size of the store on disk.")
	out.counter("kiloraft_spans_dropped_total", nil, float64(s.spans.Dropped()),
		"Total number of trace spans dropped because the collector did not accept them in time.")
	for _, c := range s.node.Counters() {
		out.counter("kiloraft_"+c.Name, nil, c.Value, c.Help)
		if name, ok := etcdNames[c.Name]; ok {
			out.counter(name, nil, c.Value, c.Help)
		}
	}
	for _, g := range s.node.Gauges() {
		out.gauge("kiloraft_"+g.Name, nil, g.Value, g.Help)
		if name, ok := etcdNames[g.Name]; ok {
			out.gauge(name, nil, g.Value, g.Help)
		}
	}
	s.collectOverloadLimits(out)
	s.collectEtcd(out, float64(report.Bytes))
}

// collectOverloadLimits sends a series for each adaptive limit.
func (s *server) collectOverloadLimits(out scrape) {
	limits := s.etcd.CallLimits()
	limits["writes"], limits["cross_shard"] = s.node.Store().WriteLimits()
	for name, limit := range limits {
		out.gauge("kiloraft_overload_limit", prometheus.Labels{"requests": name}, limit,
			"Current adaptive limit on the requests in progress, in keys, or 0 if there is none. A range counts as 32 "+
				"keys, and 2 KiB of data as one. The requests label is calls, large_pages, limited_pages or "+
				"large_counts for the etcd API, and writes or cross_shard for shards.")
	}
}

// collectLimits sends two series for each quota, and three for each rate. Only operators choose their labels, and
// limits.CountMax bounds them.
func (s *server) collectLimits(out scrape) {
	for _, info := range s.node.QuotaUses() {
		quota := func(resource string, limit, used uint64) {
			if limit == 0 {
				return
			}
			labels := prometheus.Labels{"prefix": shard.FormatUserKey(info.Limit.Prefix), "resource": resource}
			out.gauge("kiloraft_quota_limit", labels, float64(limit),
				"Configured quota of a prefix, by resource: keys or bytes. Reported only by the meta shard's leader.")
			if info.Quota != nil {
				out.gauge("kiloraft_quota_used", labels, float64(used),
					"Most recently measured usage of a prefix with a quota, by resource: keys or bytes. Absent "+
						"until the first measurement.")
			}
		}
		quota("keys", info.Limit.Keys, info.Quota.GetKeys())
		quota("bytes", info.Limit.Bytes, info.Quota.GetBytes())
	}
	for _, use := range s.node.Rates().Uses() {
		prefix, user := shard.FormatUserKey([]byte(use.Prefix)), shard.FormatUserKey([]byte(use.User))
		labels := prometheus.Labels{"prefix": prefix, "user": user} // one of them is empty
		out.gauge("kiloraft_limit_rate", labels, float64(use.Rate),
			"Configured rate limit, in requests per second per node.")
		out.counter("kiloraft_limit_rate_charged_total", labels, float64(use.Charged),
			"Total number of tokens charged against a rate limit on this node: one per operation, plus one per 16 KiB.")
		out.counter("kiloraft_limit_rate_refused_total", labels, float64(use.Refused),
			"Total number of requests that this node rejected for exceeding a rate limit.")
	}
}
