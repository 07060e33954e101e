package driver

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

func (w *cluster) roundTripsOf(source shard.NodeID) map[shard.NodeID]time.Duration {
	times := map[shard.NodeID]time.Duration{}
	for target := range w.nodes { //order-free: a map
		if w.roundTrip != nil && target != source {
			times[target] = w.roundTrip(source, target)
		}
	}
	return times
}

// startRebalancing starts a driver that may move replicas and leaders.
func (w *cluster) startRebalancing(leaders meta.LeaderPolicy) *Driver {
	d := withTuning(w.newDriver(), Tuning{Rebalance: true, Leaders: leaders})
	d.Start(1)
	return d
}

func (w *cluster) ledBy(node shard.NodeID) func() bool {
	return func() bool { return w.leaders()[node-1] == len(w.shards) }
}

func TestLeadersGoHomeAndStay(t *testing.T) {
	w := newCluster(t, 5, 20)
	w.roundTrip = func(a, b shard.NodeID) time.Duration {
		if a == 4 || b == 4 {
			return 20 * time.Millisecond
		}
		return 80 * time.Millisecond
	}
	d := w.startRebalancing(meta.LeadersAny)
	w.env.Advance(time.Minute)
	if w.leaderDifference() > 2 || d.Summary().Home != nil {
		t.Fatalf("while leaders may be anywhere: leaders %v, home %v", w.leaders(), d.Summary().Home)
	}
	d.Tune(func(t *Tuning) { t.Leaders = meta.LeadersAuto })
	w.until(time.Minute, "all leaders at home", w.ledBy(4))
	w.env.Advance(time.Minute)
	transfers, changes := w.transfers, w.changes

	// The next driver finds the home in the record. By itself it would choose node 1 now.
	w.roundTrip = func(_, _ shard.NodeID) time.Duration { return 80 * time.Millisecond }
	w.shards[0].lead(1)
	d.Start(2)
	w.env.Advance(20 * time.Minute)
	if w.transfers != transfers+1 || w.changes != changes || !slices.Equal(d.Summary().Home, []shard.NodeID{4}) {
		t.Fatalf("an election causes %d transfers and %d changes; the home is %v",
			w.transfers-transfers, w.changes-changes, d.Summary().Home)
	}

	d.Tune(func(t *Tuning) { t.Leaders = meta.LeadersAny })
	w.until(time.Minute, "leaders spread", func() bool { return w.leaderDifference() <= 2 })
}

func TestBusyLeadersGatherAndSpreadAgain(t *testing.T) {
	w := newCluster(t, 3, 48)
	cpu := func(used float64) placement.Processors {
		return placement.Processors{Count: 2, Used: used, Latest: used, Idle: 2 - used}
	}
	w.processors = map[shard.NodeID]placement.Processors{1: cpu(0.4), 2: cpu(0.4), 3: cpu(0.4)}
	d := w.startRebalancing(meta.LeadersAuto)
	w.until(10*time.Second, "up-replicated", w.upReplicated)
	oracle := w.shards[0].leader
	write := func(rate float64) {
		for _, s := range w.shards[1:] {
			s.load.Writes = rate
		}
	}
	spread := func() bool { return w.leaderDifference() <= 3 }

	write(100)
	w.until(6*time.Second, "gathered", w.ledBy(oracle))
	w.env.Advance(time.Second)
	transfers := w.transfers
	w.env.Advance(5 * time.Minute)
	if w.transfers != transfers || d.Summary().GatheredOn != oracle {
		t.Fatalf("%d further transfers; gathered on %d", w.transfers-transfers, d.Summary().GatheredOn)
	}

	w.processors[oracle] = cpu(1.9)
	w.until(6*time.Second, "spread from a saturated node", spread)
	w.processors[oracle] = cpu(0.4)
	if took := w.until(70*time.Second, "gathered again", w.ledBy(oracle)); took < time.Minute {
		t.Errorf("gathered again after %v", took)
	}

	write(0)
	w.until(3*time.Minute, "spread without writes", spread)
	write(100)
	w.until(6*time.Second, "gathered without a pause", func() bool { return w.ledBy(w.shards[0].leader)() })
	d.Tune(func(t *Tuning) { t.Leaders = meta.LeadersAny })
	w.until(3*time.Second, "spread by the setting", func() bool { return slices.Max(w.leaders()) < 24 })
}
