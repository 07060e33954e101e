package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	quotaLabels    = []string{"prefix", "resource"}
	quotaLimitDesc = prometheus.NewDesc("kiloraft_quota_limit", "Quota of a prefix, of the resource keys or bytes. Only the leader of the meta shard has it.", quotaLabels, nil)
	quotaUsedDesc  = prometheus.NewDesc("kiloraft_quota_used", "Keys or bytes of that prefix, by its last counts. Absent before the first one.", quotaLabels, nil)
)

// quotaCollector has two series for each quota. Only operators choose their labels, and limits.CountMax bounds them.
type quotaCollector struct{ node *node.Node }

// Describe implements prometheus.Collector.
func (quotaCollector) Describe(out chan<- *prometheus.Desc) {
	out <- quotaLimitDesc
	out <- quotaUsedDesc
}

// Collect implements prometheus.Collector.
func (c quotaCollector) Collect(out chan<- prometheus.Metric) {
	for _, info := range c.node.QuotaUses() {
		prefix := shard.FormatUserKey(info.Limit.Prefix)
		send := func(resource string, limit, used uint64) {
			if limit == 0 {
				return
			}
			out <- prometheus.MustNewConstMetric(quotaLimitDesc, prometheus.GaugeValue, float64(limit), prefix, resource)
			if info.Quota != nil {
				out <- prometheus.MustNewConstMetric(quotaUsedDesc, prometheus.GaugeValue, float64(used), prefix, resource)
			}
		}
		send("keys", info.Limit.Keys, info.Quota.GetKeys())
		send("bytes", info.Limit.Bytes, info.Quota.GetBytes())
	}
}
