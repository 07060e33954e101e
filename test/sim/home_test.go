package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// home returns the only node of the home, or nil.
func (d *distant) home() *Node {
	ids := d.run.cluster.placementReport().GetHome()
	for _, n := range d.nodes {
		if slices.Equal(ids, []uint64{uint64(n.ID)}) {
			return n
		}
	}
	return nil
}

// untilLeadersAtHome returns the home when placement has brought all leaders there.
func (d *distant) untilLeadersAtHome() *Node {
	for {
		home := d.home()
		away := func(s shard.Descriptor) bool { return d.Leader(s.ID) != home }
		if home != nil && !slices.ContainsFunc(d.run.cluster.shards(), away) {
			return home
		}
		d.Sleep(200 * ms)
	}
}

func (d *distant) otherThan(n *Node) *Node { return d.nodes[(slices.Index(d.nodes, n)+1)%len(d.nodes)] }

func TestRoundTripsWithLeadersAtHome(t *testing.T) {
	longWithoutRace(t)
	runDistant(t, usualRoundTrip, func(d *distant) {
		home := d.untilLeadersAtHome()
		d.Fill(shard.UserSpan())
		d.load()
		d.expect("an update", home, 2.3, updateOf(d.key(0)))
		d.expect("an update", d.otherThan(home), 2.3, updateOf(d.key(1)))
	})
}

func TestHomeOutlastsElectionsAndReturns(t *testing.T) {
	runDistant(t, usualRoundTrip, func(d *distant) {
		first := d.untilLeadersAtHome()
		for range 2 {
			d.lead(shard.MetaID, d.otherThan(first))
			d.Require(d.untilLeadersAtHome() == first, "an election moves the home")
		}

		first.Crash(false, 0)
		crashed := d.run.loop.now
		d.Sleep(time.Second)
		second := d.untilLeadersAtHome()
		took := d.run.loop.now - crashed
		d.Require(took < 15*time.Second, "leaders have another home %v after the loss of theirs", took)

		first.Start()
		for range 70 {
			d.Sleep(time.Second)
			d.Require(d.home() == second && d.Leader(shard.MetaID) == second, "the home moves when a node returns")
		}
	})
}

func TestANodeThatStopsLeavesItsLeadersAtHome(t *testing.T) {
	runDistant(t, usualRoundTrip, func(d *distant) {
		d.Sleep(10 * time.Second)
		home := d.run.cluster.placementReport().GetHome()
		d.Require(len(home) == 2, "the home is %v", home)
		stopping, near := d.nodes[0], d.nodes[1]
		d.gather(stopping)
		over := false
		stopping.node.HandOver(10*time.Second, func(int) { over = true })
		d.Until("the leaders are handed over", func() bool { return over })
		d.Sleep(time.Second)
		for _, s := range d.run.cluster.shards() {
			d.Require(d.Leader(s.ID) == near, "the leader of shard %d has left the home", s.ID)
		}
		stopping.Crash(true, 0)
		stopping.Start()
	}, func(cfg *Config) {
		cfg.RoundTrip = func(a, b int) time.Duration {
			if max(a, b) < 2 {
				return ms
			}
			return usualRoundTrip
		}
	})
}
