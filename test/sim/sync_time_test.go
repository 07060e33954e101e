package sim

import (
	"testing"
	"time"
)

// A node allows for the syncs of the disks that its commits wait for, even if its own disk is fast.
func TestOverloadControlAllowsForSlowFollowers(t *testing.T) {
	script := func(s *Script) {
		s.untilRegistered()
		nodes := s.run.cluster.nodes
		for i, want := range []bool{false, true} {
			slowSyncs(250*ms)(s, nodes[i+1:])
			s.Sleep(3 * time.Second)
			took := nodes[0].node.Overload().Syncs(1)
			s.Require((took >= 250*ms) == want, "with %d slow disks, a sync counts as %v", i+1, took)
		}
		for _, n := range nodes {
			n.env.slowBetween(storageSyncQueue, delayRange{})
		}
	}
	if _, err := Run(scripted{script, func(cfg *Config) { cfg.Nodes = 3 }}.config(t, *startFlag)); err != nil {
		t.Error(err)
	}
}
