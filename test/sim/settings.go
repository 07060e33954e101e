package sim

import (
	"fmt"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// GCConfig is how long a cluster retains shadowed versions.
type GCConfig struct {
	Retention         time.Duration // 0: the default, which is longer than a run
	LaterRetention    time.Duration // applies from the middle of the run on; 0: no change
	VersionsPerSecond int64         // that GC may remove on each node
}

func (k GCConfig) String() string {
	if k.Retention == 0 {
		return "default retention"
	}
	s := fmt.Sprintf("retention %v", k.Retention)
	if k.LaterRetention != 0 {
		s += fmt.Sprintf(", later %v", k.LaterRetention)
	}
	return s + fmt.Sprintf(", GC of %d versions per second", k.VersionsPerSecond)
}

// randomGCConfig returns random settings. In half of the seeds GC removes versions that clients
// still read.
func randomGCConfig(l *Loop) GCConfig {
	return GCConfig{Retention: []time.Duration{0, 0, 0, time.Second, 2 * time.Second, 5 * time.Second}[l.rand.IntN(6)],
		LaterRetention:    []time.Duration{0, 0, time.Second, 3 * time.Second}[l.rand.IntN(4)],
		VersionsPerSecond: []int64{20, 1000, 50_000}[l.rand.IntN(3)]}
}

// configureGC writes the settings for GC into the cluster.
func (c *Cluster) configureGC(work time.Duration) {
	k := c.gc
	if k.Retention == 0 {
		return
	}
	c.setSetting(catalog.KVDropRate, strconv.FormatInt(k.VersionsPerSecond, 10))
	c.setSetting(catalog.KVRetention, k.Retention.String())
	if k.LaterRetention != 0 {
		c.loop.After(work/2, "administer", func() { c.setSetting(catalog.KVRetention, k.LaterRetention.String()) })
	}
}

// setRetryInterval is the time after which another node is asked to write a setting.
const setRetryInterval = 500 * time.Millisecond

// setSetting asks random nodes to write a setting until one of them has.
func (c *Cluster) setSetting(name, value string) {
	written := false
	if n := c.nodes[c.loop.rand.IntN(len(c.nodes))]; n.Serving() {
		n.node.Catalog().SetSetting(name, value, func(_ catalog.SettingValue, err error) { written = written || err == nil })
	}
	c.loop.After(setRetryInterval, "set", func() {
		if !written {
			c.setSetting(name, value)
		}
	})
}

// setReplicas writes the setting placement.replicas. The cluster has not converged before it follows that.
func (c *Cluster) setReplicas(replicas int) {
	c.replicas = replicas
	c.setSetting(catalog.PlacementReplicas, strconv.Itoa(replicas))
}

// replication returns the number of voters that shards are to have: by setReplicas, or else as the cluster was founded.
func (c *Cluster) replication() placement.Limits {
	setting := c.replicas
	for n := range c.servingNodes {
		if setting == 0 {
			cheapest := node.ReportQuery{LeadingOnly: true, Shards: []shard.ID{shard.MetaID}}
			setting = int(n.node.Report(cheapest).ReplicasSetting)
		}
	}
	return placement.Limits{}.WithReplicas(setting)
}

// raiseReplicas gives five replicas to half of the runs with random faults that have a node to spare then. The setting
// needs the newest binaries.
func (r *run) raiseReplicas() {
	wanted := r.cfg.FiveReplicas || (len(r.cluster.nodes) > 5 && r.cfg.Seed%2 == 0)
	if wanted && r.cfg.Binaries == nil && !r.nemesis.faults.Has(UpgradeNodes) {
		r.cluster.setReplicas(5)
	}
}
