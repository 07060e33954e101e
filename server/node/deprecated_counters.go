package node

import "slices"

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

// withDeprecatedCounters adds the former names. Their help says which name to use.
func withDeprecatedCounters(counters []Counter) []Counter {
	for old, present := range DeprecatedCounters { //order-free: reports and metrics find counters by name
		former := Counter{Name: old, Help: "Deprecated: always 0."}
		if i := slices.IndexFunc(counters, func(c Counter) bool { return c.Name == present }); i >= 0 {
			former.Help, former.Value = "Deprecated: use kiloraft_"+present+", which has the same value.", counters[i].Value
		}
		counters = append(counters, former)
	}
	return counters
}
