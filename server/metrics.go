package server

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/kiloraft/kiloraft/server/node"
)

// newMetrics returns the metrics of the process. A nodeCollector is added when the node has
// started.
func newMetrics() *prometheus.Registry {
	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}

// nodeCollector reads the node's report when it is scraped. The names of its metrics begin with
// kiloraft_. Those that are in a node's report have the same name there.
type nodeCollector struct{ node *node.Node }

// Describe sends nothing, which makes the collector an unchecked one: its metrics are known only
// when they are read.
func (c *nodeCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *nodeCollector) Collect(out chan<- prometheus.Metric) {
	send := func(kind prometheus.ValueType, name, help string, v float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("kiloraft_"+name, help, nil, nil), kind, v)
	}
	report := c.node.Report(node.ReportQuery{}).Node
	send(prometheus.GaugeValue, "shards", "Replicas on this node.", float64(report.Shards))
	send(prometheus.GaugeValue, "leaders", "Shards that this node leads.", float64(report.Leaders))
	send(prometheus.GaugeValue, "log_bytes", "Bytes of all raft logs.", float64(report.LogBytes))
	send(prometheus.GaugeValue, "disk_bytes", "Bytes of the store on disk.", float64(report.Bytes))
	for name, v := range report.Counters {
		if strings.HasPrefix(name, "process_") {
			continue // the process collector has them
		}
		send(prometheus.CounterValue, name, counterHelp[name], v)
	}
	for _, g := range c.node.Gauges() {
		send(prometheus.GaugeValue, g.Name, g.Help, g.Value)
	}
}

var counterHelp = map[string]string{
	"wal_syncs_total":               "Syncs of the write-ahead log.",
	"wal_sync_seconds_total":        "Total time of syncs of the write-ahead log.",
	"commits_total":                 "Batches committed to the engine.",
	"ingests_total":                 "Snapshots ingested as sstables. Small ones are written as batches.",
	"rounds_total":                  "Rounds of raft groups.",
	"groups_in_rounds_total":        "Groups processed, over all rounds.",
	"entries_total":                 "Log entries proposed on this node.",
	"operations_total":              "Operations proposed on this node.",
	"read_indexes_total":            "ReadIndex requests started on this node.",
	"reads_total":                   "Reads confirmed on this node, by a lease or by a ReadIndex.",
	"elections_total":               "Elections that replicas of this node called because they heard no leader.",
	"merges_total":                  "Merges of two shards that placement has completed while it ran on this node.",
	"merges_failed_total":           "Attempts to merge two shards that were refused, aborted or not answered while placement ran on this node.",
	"sleeps_total":                  "Times that a replica of this node has fallen asleep, because it had nothing to do.",
	"revision_requests_total":       "Requests for revisions sent by this node.",
	"revisions_allocated_total":     "Revisions allocated to this node.",
	"oracle_revisions_total":        "Revisions allocated by this node as the leader of the meta shard.",
	"oracle_confirmations_total":    "Rounds that confirmed this node's leadership before an allocation.",
	"revision_reallocations_total":  "Writes that needed another revision because theirs was stale.",
	"transactions_total":            "Transactions over several shards that this node has committed as the leader of the deciding shard.",
	"transaction_conflicts_total":   "Attempts of transactions that ended because of a conflict. Most transactions begin another one.",
	"keys_swept_total":              "Keys that large deletes have removed, in shards that this node has led.",
	"parts_recovered_total":         "Parts of transactions whose outcome this node had to ask for, because nobody brought it.",
	"blocked_reads_total":           "Times that a read waited for the end of a transaction's part.",
	"blocked_writes_total":          "Times that a write waited for the end of a transaction's part.",
	"count_keys_walked_total":       "Keys that counts have read because the index could not count them.",
	"count_keys_indexed_total":      "Keys read to build the index of counts.",
	"quota_refusals_total":          "Writes that leaders on this node have refused, because a prefix has reached its quota.",
	"quota_keys_counted_total":      "Keys read to count the use of quotas.",
	"watch_events_total":            "Events sent to watches.",
	"watch_disk_reads_total":        "Pages of events read from the disk, for watches that were behind the rings.",
	"leases_granted_total":          "Leases on keys granted by this node as the leader of the meta shard.",
	"leases_revoked_total":          "Leases on keys that this node has ended on request.",
	"leases_expired_total":          "Leases on keys that this node has ended because nobody kept them alive.",
	"lease_keep_alives_total":       "Keep-alives answered by this node. Each lease of a command counts.",
	"lease_questions_total":         "Questions to the meta shard's leader whether the leases of puts are alive.",
	"gc_thresholds_proposed_total":  "GC thresholds proposed by this node as a leader.",
	"gc_runs_total":                 "Garbage collections of a replica.",
	"versions_dropped_total":        "Versions removed by garbage collection.",
	"digests_total":                 "Digests computed for consistency checks.",
	"checks_same_total":             "Consistency checks in which a replica of this node equalled its leader.",
	"checks_different_total":        "Consistency checks in which a replica of this node differed from its leader.",
	"snapshots_sent_total":          "Snapshots sent completely.",
	"snapshots_failed_total":        "Snapshots that failed before their end. Most of them are retried.",
	"snapshots_postponed_total":     "Large snapshots that a receiver postponed because it was busy.",
	"snapshots_installed_total":     "Snapshots installed.",
	"snapshots_discarded_total":     "Snapshots received partly or completely and not installed.",
	"snapshot_sent_bytes_total":     "Bytes of snapshots sent.",
	"snapshot_received_bytes_total": "Bytes of snapshots received.",
	"peer_frames_sent_total":        "Frames of raft messages sent to other nodes.",
	"peer_messages_sent_total":      "Raft messages sent to other nodes.",
	"peer_messages_dropped_total":   "Raft messages that were refused, or lost with a connection.",
	"replicas_removed_total":        "Replicas removed from this node, with their data.",
	"removal_notices_total":         "Replicas on other nodes that this node told of their removal.",
	"removal_inquiries_total":       "Inquiries by replicas without a leader about whether they were removed.",
}
