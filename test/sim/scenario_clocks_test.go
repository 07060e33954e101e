package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// In these scenarios clocks are the only fault, so nearly every pause ends with a leader that was replaced.
var clockScenarios = addScripts(map[string]scripted{
	"FaultyClocks":             {faultyClocks, clockLoad(3)},
	"FaultyClocksOnFourNodes":  {faultyClocks, clockLoad(4)},
	"FaultyClocksFiveReplicas": {faultyClocks, clockLoad(5)},
})

func TestFaultyClocks(t *testing.T) {
	cputest.Long(t)
	runScripts(t, clockScenarios)
}

// TestSeedWithFaultyClocks runs the first random seed that has them.
func TestSeedWithFaultyClocks(t *testing.T) {
	cputest.Long(t)
	seed := uint64(plainSeeds + 1)
	for !randomConfig(t, seed).FaultyClocks {
		seed++
	}
	if r := runSeed(t, randomConfig(t, seed)); r.Injected[FreezeNode]+r.Injected[BreakClock] == 0 || r.Acked == 0 {
		t.Errorf("%d writes were acknowledged with the faults %v", r.Acked, &r.Injected)
	}
}

func clockLoad(nodes int) func(*Config) {
	return func(cfg *Config) {
		cfg.Nodes, cfg.FiveReplicas, cfg.UserShards, cfg.FaultyClocks = nodes, nodes == 5, 6, true
		w := cfg.Workload
		w.Clients, w.Keys, w.Transactions, w.Watchers, w.LeaseInterval = 3, 12, 10, 1, 300*ms
	}
}

func faultyClocks(s *Script) {
	s.run.raiseReplicas()
	for s.Sleep(time.Second); s.run.cfg.FiveReplicas && countVoters(s.run.cluster.shards()[0].Replicas) < 5; {
		s.Sleep(100 * ms)
	}
	n := s.run.nemesis
	n.Start()
	s.Until("clocks have failed", func() bool { return n.injected[FreezeNode]+n.injected[BreakClock] > 8 })
}

// trustClocks returns when all nodes let leases replace roll calls.
func (s *Script) trustClocks() {
	c := s.run.cluster
	c.setTrust(rollcall.Always)
	s.Until("all nodes trust their clocks", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool {
			return !n.Serving() || n.node.Host().RollCalls().Trust() != rollcall.Always
		})
	})
}
