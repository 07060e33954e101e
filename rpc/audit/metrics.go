package audit

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

type counters struct{ written, omitted, lost atomic.Uint64 }

// Collectors returns the log's metrics. Those of a nil log stay 0.
func (l *Log) Collectors() []prometheus.Collector {
	c := &counters{}
	if l != nil {
		c = &l.metrics
	}
	counter := func(name, help string, value *atomic.Uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(value.Load()) })
	}
	return []prometheus.Collector{
		counter("kiloraft_audit_events_total", "Total number of events written to the audit log.", &c.written),
		counter("kiloraft_audit_events_omitted_total",
			"Total number of rejected requests and compactions omitted from the audit log because of its rate limits.",
			&c.omitted),
		counter("kiloraft_audit_events_lost_total",
			"Total number of events that could not be written to the audit log. Lost events that record a change "+
				"appear in the node's log instead.", &c.lost),
	}
}
