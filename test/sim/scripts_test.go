package sim

import (
	"flag"
	"maps"
	"slices"
	"testing"
	"time"
)

// scripted is a script with its cluster. By default that has three nodes, three user shards with eight keys each,
// a light load and no GC.
type scripted struct {
	script func(*Script)
	adjust func(*Config) // may be nil
}

// scripts has all that addScripts was given, by name.
var scripts = make(map[string]scripted)

// addScripts makes scripts known to scenarioConfig, and so to the planted bugs. It returns their names.
func addScripts(more map[string]scripted) []string {
	maps.Copy(scripts, more)
	return slices.Sorted(maps.Keys(more))
}

func (s scripted) config(t *testing.T, seed uint64) Config {
	cfg := config(t, seed)
	cfg.Nodes, cfg.Bootstrap, cfg.GC = 3, new(false), &GCConfig{}
	cfg.Workload = &WorkloadConfig{Clients: 2, Concurrent: 1, Keys: 24, ValueBytes: 40, Think: 60 * time.Millisecond, RawClientInterval: 100 * time.Millisecond}
	cfg.Scenario = Scripted(s.script)
	if s.adjust != nil {
		s.adjust(&cfg)
	}
	return cfg
}

var scriptSeedsFlag = flag.Uint64("sim.script-seeds", 1, "run each script with this many seeds, from -sim.start on")

// runScripts runs each script as a subtest.
func runScripts(t *testing.T, names []string) {
	if raceDetector {
		names = names[:1]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			for i := range *scriptSeedsFlag {
				runSeed(t, scenarioConfig(t, *startFlag+i, name))
			}
		})
	}
}
