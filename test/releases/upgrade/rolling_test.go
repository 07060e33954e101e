//go:build releases

package upgrade

import (
	"flag"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

var (
	halfLoad = flag.Duration("half-load", 0, "measure the cluster's closed-loop rate for this long, and run TestRollingUpgrade at half of it")
	workers  = flag.Int("workers", 4, "operations in flight of each client of TestRollingUpgrade")
)

// lightRate is the operations a second of each client without -half-load.
const lightRate = 50

// TestRollingUpgrade upgrades a cluster node by node, takes it back, upgrades it again and finalizes the upgrade.
// Meanwhile three clients work, shards split, and replicas move. No operation of a client may fail.
func TestRollingUpgrade(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := startCluster(t, old.binary, 4) // the fourth node lets replicas move
		configs := threeClients(c, old, *workers, lightRate)
		if *halfLoad > 0 {
			for i, rate := range measureRates(t, old, configs) {
				configs[i].rate = rate / 2
			}
		}
		c.splitFor(configs...)
		clients, operator := c.startLoads(configs...), c.startOperator(configs)
		check := func(stage, phase string, version clusterversion.Version) {
			t.Helper()
			c.awaitVersion(phase, version)
			operator.progress()
			clients.spareMetaShard()
			operator.paused(c.CompareReplicas)
			reports := clients.progress()
			t.Logf("%s, after %.1f s: %d, %d and %d operations", stage, reports[0].Seconds, reports[0].Operations, reports[1].Operations, reports[2].Operations)
		}
		restart := func(binary string, nodes ...*node) {
			t.Helper()
			for _, n := range nodes {
				n.Restart(binary)
				clients.progress()
			}
		}

		check("before the upgrade", "finalized", old.Version)
		restart(today, c.Nodes[:2]...)
		check("half upgraded", "mixed", old.Version)
		restart(today, c.Nodes[2:]...)
		check("upgraded", "upgraded", old.Version)
		restart(old.binary, c.Nodes[1:3]...)
		check("half returned", "mixed", old.Version)
		restart(old.binary, c.Nodes[3], c.Nodes[0])
		check("returned", "finalized", old.Version)
		restart(today, c.Nodes...)
		check("upgraded again", "upgraded", old.Version)
		c.finalize()
		check("finalized", "finalized", clusterversion.Newest)
		restart(today, c.Nodes[0])
		check("restarted after the finalization", "finalized", clusterversion.Newest)

		operator.stop()
		for i, r := range clients.finish() {
			t.Logf("%s client, asked for %.0f/s: none failed of %v", configs[i].name, configs[i].rate, r)
		}
		t.Logf("%d splits, %d moves", operator.splits.Load(), operator.moves.Load())
		expectOldClientsConnect(c, old)
	})
}

// measureRates returns the operations a second of clients that run at once, each in a closed loop. It uses a
// cluster of its own, so that the upgrade does not begin with its data.
func measureRates(t *testing.T, old earlier, configs []loadConfig) (rates []float64) {
	measured := t.Run("closed loop", func(t *testing.T) {
		c := startCluster(t, old.binary, 4)
		c.splitFor(configs...)
		var clients loads
		for _, cfg := range configs {
			cfg.rate = 0
			clients = append(clients, c.startLoad(cfg))
		}
		time.Sleep(*halfLoad)
		for i, r := range clients.finish() {
			t.Logf("%s client: %v", configs[i].name, r)
			rates = append(rates, r.rate())
		}
	})
	if !measured {
		t.FailNow()
	}
	return rates
}

// expectOldClientsConnect uses a program and the command line of an earlier version that have never seen the
// cluster.
func expectOldClientsConnect(c *cluster, old earlier) {
	c.T.Helper()
	late := loadConfig{name: "late", program: releasetest.Program(c.T, old.Commit, "load"), workers: 2, rate: lightRate}
	c.MustRunWith(old.binary, nil, "shard", "split", "--at", late.splitKey(50))
	clients := c.startLoads(late)
	clients.progress()
	clients.finish()
	var kv struct{ Value string }
	c.MustRunWith(old.binary, nil, "kv", "put", "by hand", "value")
	if c.MustRunWith(old.binary, &kv, "kv", "get", "by hand"); kv.Value != "value" {
		c.T.Errorf("the old command line reads %q", kv.Value)
	}
}
