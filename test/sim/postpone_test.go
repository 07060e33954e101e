package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// One node leads all shards of a cluster that takes about one write per second. All disks are equally slow.
func TestBalancingWaitsForSlowSyncs(t *testing.T) {
	for name, c := range map[string]struct {
		sync      time.Duration // slowSyncs adds up to a half
		postponed bool
	}{"fast enough": {60 * ms, false}, "slow": {110 * ms, true}} {
		script := func(s *Script) {
			cluster, w := s.run.cluster, s.run.workload
			s.untilRegistered()
			leader := cluster.nodes[0]
			(&distant{Script: s, roundTrip: 20 * ms}).gather(leader)
			moved := func(d shard.Descriptor) bool { return s.Leader(d.ID) != leader }
			movesWithin := func(limit time.Duration) bool {
				for end := s.run.loop.now + limit; s.run.loop.now < end; s.Sleep(time.Second) {
					s.putKey(w.clientAt(leader), w.keys[0])
					if slices.ContainsFunc(cluster.shards(), moved) {
						return true
					}
				}
				return false
			}
			everywhere(slowSyncs(c.sync))(s, cluster.nodes)
			s.Require(!movesWithin(3*time.Second), "a leader moves while placement is paused")
			cluster.setSetting(catalog.PlacementPaused, "false")
			s.Require(movesWithin(30*time.Second) != c.postponed, "want postponed: %v", c.postponed)
			for _, n := range cluster.nodes {
				n.env.slowBetween(storageSyncQueue, delayRange{})
			}
			s.Require(movesWithin(15*time.Second), "leaders are not balanced when syncs are fast again")
		}
		if _, err := Run(scripted{script, layout{nodes: 3, shards: 6}.adjust}.config(t, *startFlag)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
