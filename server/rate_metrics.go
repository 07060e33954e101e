package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/shard"
)

// A series names its limit by a prefix or by a user. The other label is empty.
var (
	rateLabels  = []string{"prefix", "user"}
	rateDesc    = prometheus.NewDesc("kiloraft_limit_rate", "Requests per second that a limit allows on each node.", rateLabels, nil)
	chargedDesc = prometheus.NewDesc("kiloraft_limit_rate_charged_total", "What this node has charged to a rate: one for each operation and for each 16 KiB.", rateLabels, nil)
	refusedDesc = prometheus.NewDesc("kiloraft_limit_rate_refused_total", "Requests that this node has refused because they exceeded a rate.", rateLabels, nil)
)

// rateCollector has three series for each limit with a rate. Only operators choose their labels, and limits.CountMax bounds them.
type rateCollector struct{ rates *ratelimit.Limiter }

// Describe implements prometheus.Collector.
func (rateCollector) Describe(out chan<- *prometheus.Desc) {
	out <- rateDesc
	out <- chargedDesc
	out <- refusedDesc
}

// Collect implements prometheus.Collector.
func (c rateCollector) Collect(out chan<- prometheus.Metric) {
	for _, use := range c.rates.Uses() {
		prefix, user := shard.FormatUserKey([]byte(use.Prefix)), shard.FormatUserKey([]byte(use.User))
		out <- prometheus.MustNewConstMetric(rateDesc, prometheus.GaugeValue, float64(use.Rate), prefix, user)
		out <- prometheus.MustNewConstMetric(chargedDesc, prometheus.CounterValue, float64(use.Charged), prefix, user)
		out <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(use.Refused), prefix, user)
	}
}
