package node

// DeprecatedCounters maps the names that counters had in release f564b88 to their present names. Reports and metrics have both.
// "" is a counter of something that no longer happens: it stays 0. Callers do not change the map.
var DeprecatedCounters = map[string]string{
	"floors_proposed_total":       "gc_thresholds_proposed_total",
	"removal_questions_total":     "removal_inquiries_total",
	"revision_draws_total":        "revision_requests_total",
	"revision_grant_rounds_total": "oracle_confirmations_total",
	"revision_redraws_total":      "revision_reallocations_total",
	"revisions_drawn_total":       "revisions_allocated_total",
	"revisions_granted_total":     "oracle_revisions_total",
	"shard_raises_total":          "", // no read writes to a log
	"snapshots_given_up_total":    "snapshots_discarded_total",
	"snapshots_not_sent_total":    "snapshots_failed_total",
	"snapshots_put_off_total":     "snapshots_postponed_total",
	"sweeps_total":                "gc_runs_total",
}

func addDeprecatedCounters(counters map[string]float64) {
	for old, present := range DeprecatedCounters { //order-free: each sets a key of its own
		counters[old] = counters[present]
	}
}
