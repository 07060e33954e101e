package driver

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

type testHomeRecord struct {
	*catalog.Catalog
	supported bool
}

func (h *testHomeRecord) Supported() bool { return h.supported }

func (w *cluster) roundTripsOf(source shard.NodeID) map[shard.NodeID]time.Duration {
	times := map[shard.NodeID]time.Duration{}
	for target := range w.nodes { //order-free: a map
		if w.roundTrip != nil && target != source {
			times[target] = w.roundTrip(source, target)
		}
	}
	return times
}

// startWithHome starts a driver that may store a home.
func (w *cluster) startWithHome(record *testHomeRecord) *Driver {
	d := withTuning(New(Config{Env: w.env, Cluster: w, Records: w.records, Home: record}), Tuning{Rebalance: true})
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
	record := &testHomeRecord{Catalog: w.records}
	d := w.startWithHome(record)
	w.env.Advance(time.Minute)
	if w.leaderDifference() > 2 || d.Summary().Home != nil {
		t.Fatalf("before the cluster's version has homes: leaders %v, home %v", w.leaders(), d.Summary().Home)
	}
	record.supported = true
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

	d.Tune(func(t *Tuning) { t.Leaders = placement.LeadersAny })
	w.until(time.Minute, "leaders spread", func() bool { return w.leaderDifference() <= 2 })
}
