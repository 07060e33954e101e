package node

import "testing"

func TestDeprecatedCountersHaveThePresentValues(t *testing.T) {
	present := []Counter{counter("gc_runs_total", 3.0, ""), counter("revisions_allocated_total", 5.0, ""),
		counter("oracle_revisions_total", 7.0, "")}
	counters := map[string]float64{}
	for _, c := range withDeprecatedCounters(present) {
		counters[c.Name] = c.Value
	}
	for name, want := range map[string]float64{"sweeps_total": 3, "gc_runs_total": 3, "revisions_drawn_total": 5, "revisions_granted_total": 7, "shard_raises_total": 0} {
		if got, ok := counters[name]; !ok || got != want {
			t.Errorf("%s is %v, %v; want %v", name, got, ok, want)
		}
	}
}
