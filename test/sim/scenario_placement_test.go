package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestLeadersLeaveAStutteringNode lets the leader of the meta shard stutter, on which placement runs.
// It loses that leadership and all others, and gets none back while it stutters.
func TestLeadersLeaveAStutteringNode(t *testing.T) {
	longWithoutRace(t)
	cfg := scenarioConfig(t, firstSeed, "")
	cfg.Nodes, cfg.Bootstrap, cfg.Duration, cfg.UserShards = 3, new(bool), 50*time.Second, 6
	leads := func(n *Node) (count int) {
		for _, r := range n.store().Replicas() {
			if r.Leadership().Leading {
				count++
			}
		}
		return count
	}
	led := 0
	cfg.Scenario = func(s *Scenario) {
		s.When(func() bool { return s.Leader(shard.MetaID) != nil }, func() {
			slow := s.Leader(shard.MetaID)
			led = leads(slow)
			s.run.nemesis.stutter(slow, time.Hour)
			for after := 35 * time.Second; after < 45*time.Second; after += time.Second {
				s.After(after, func() {
					if n := leads(slow); n > 0 {
						t.Errorf("%v after it began to stutter, %s leads %d shards; it led %d", after, slow.Name, n, led)
					}
				})
			}
		})
	}
	runSeed(t, cfg)
	if led == 0 {
		t.Error("nothing was led")
	}
}

// TestInitialSplitsSurviveCrashes crashes the node that leads the meta shard again and again, while placement
// splits the shards of a new cluster into as many as it was asked for.
func TestInitialSplitsSurviveCrashes(t *testing.T) {
	longWithoutRace(t)
	for seed := range uint64(3) {
		cfg := scenarioConfig(t, firstSeed+seed, "")
		cfg.Nodes, cfg.Bootstrap, cfg.Duration, cfg.InitialShards = 3, new(bool), 10*time.Second, 24
		cfg.Scenario = func(s *Scenario) {
			n := s.run.nemesis
			s.Every(1300*time.Millisecond, func() {
				if meta := s.Leader(shard.MetaID); meta != nil {
					n.crash(meta)
				}
			})
		}
		if r := runSeed(t, cfg); r.Splits < 21 {
			t.Errorf("seed %d: %d splits", firstSeed+seed, r.Splits)
		}
	}
}

// Moves must lead to removed replicas, or the scenario shows nothing.
func TestReplicasMoveUnderLoad(t *testing.T) {
	cputest.Long(t)
	n := uint64(4)
	if raceDetector {
		n = 1
	}
	for seed := uint64(firstSeed); seed < firstSeed+n; seed++ {
		cfg := scenarioConfig(t, seed, "ReplicasMoveUnderLoad")
		cfg.Duration = 20 * time.Second
		if r := runSeed(t, cfg); r.Removals < 4 {
			t.Errorf("seed %d: %d replicas were removed", seed, r.Removals)
		}
	}
}
