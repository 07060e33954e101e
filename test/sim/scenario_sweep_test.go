package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// In these scenarios a large delete meets faults after its decision. The checks of every run compare each step with the model.
var sweepScenarios = addScripts(map[string]scripted{
	"LeaderLostMidSweep":   {script: leaderLostMidSweep, adjust: sweepWorkload},
	"AllCrashMidSweep":     {script: allCrashMidSweep, adjust: sweepWorkload},
	"LeaderPausedMidSweep": {script: leaderPausedMidSweep, adjust: sweepWorkload},
})

func TestSweepScenarios(t *testing.T) { runScripts(t, sweepScenarios) }

// sweepWorkload gives each shard eight steps.
func sweepWorkload(cfg *Config) { cfg.Workload.Keys, cfg.Workload.Watchers = 48, 1 }

// deleteWithFault deletes all keys. fault gets the leader that has applied the first step.
func deleteWithFault(s *Script, fault func(leader *Node)) {
	s.Fill(shard.UserSpan())
	all := s.DeleteAll(shard.Span{Start: s.run.workload.keys[0], End: shard.UserSpan().End})
	fault(s.UntilApplied(shard.KindSweep, nil))
	s.UntilSwept()
	s.Until("the delete returns", func() bool { return all.Outcome != pending })
	s.Require(all.Outcome == done && s.run.cluster.checker.writes.sweeps.deletes == 1, "there was not one large delete: %v", all)
}

// leaderLostMidSweep lets a new leader go on from the cursor. The old one returns when the sweep has ended.
func leaderLostMidSweep(s *Script) {
	deleteWithFault(s, func(leader *Node) {
		leader.Crash(false, 50*time.Millisecond)
		s.run.nemesis.restartAfter(leader, 3*time.Second)
	})
}

// allCrashMidSweep leaves nothing of the sweep but what is on the disks.
func allCrashMidSweep(s *Script) {
	deleteWithFault(s, func(*Node) {
		for _, n := range s.run.cluster.nodes {
			n.Crash(false, 50*time.Millisecond)
			s.run.nemesis.restartAfter(n, 100*time.Millisecond)
		}
		s.Sleep(time.Second)
	})
}

// leaderPausedMidSweep lets a deposed leader wake up with a step that its successor has made, and clients have written behind.
func leaderPausedMidSweep(s *Script) {
	deleteWithFault(s, func(leader *Node) {
		const pause = 4 * time.Second
		s.Pause(leader, pause)
		s.Sleep(pause)
	})
}
