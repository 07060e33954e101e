package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

const holdRunsOut = "HoldRunsOut"

func backupHoldConfig(t *testing.T, seed uint64) Config {
	cfg := config(t, seed)
	cfg.Nodes, cfg.UserShards, cfg.Bootstrap, cfg.GC = 3, 2, new(false), &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
	cfg.Workload = &WorkloadConfig{Clients: 1, Concurrent: 1, Keys: 6, ValueBytes: 40, Think: 100 * time.Millisecond, RawClientInterval: time.Second}
	cfg.Scenario = Scripted(func(script *Script) {
		backupStaysAway(upgrade{script, script.run.cluster, &script.run.checker.versions})
	})
	return cfg
}

func TestHoldRunsOut(t *testing.T) { runSeed(t, backupHoldConfig(t, firstSeed)) }

// backupStaysAway records a position that never advances. It holds the GC thresholds back although no watch exists and all nodes
// restart, but only for backup.hold.
func backupStaysAway(u upgrade) {
	const hold = 12 * time.Second
	u.awaitLeaders()
	u.setSetting(catalog.BackupHold, hold.String())
	u.Sleep(3 * time.Second)
	threshold, position := u.highestRevisions()
	u.Require(threshold > 0, "nothing is collected without a backup")
	position += 20 // nodes read the record only once a second, which is also the retention
	recorded := false
	u.nodes[0].node.Catalog().UpdateBackup(catalog.BackupVersion{}, catalog.BackupReport{Position: position}, time.Unix(1, 0),
		func(_ catalog.BackupRecord, updated bool, _ error) { recorded = updated })
	u.Until("the position is recorded", func() bool { return recorded })
	u.Until("the writes have passed it", func() bool { _, last := u.highestRevisions(); return last > position })

	u.roll(u.nodes[0].binary, u.nodes...)
	u.Sleep(3 * time.Second)
	threshold, _ = u.highestRevisions()
	u.Require(threshold <= position, "the GC threshold %d has passed the backup's position %d within the hold", threshold, position)

	u.Sleep(hold)
	threshold, _ = u.highestRevisions()
	u.Require(threshold > position, "the hold does not run out: the GC threshold is %d, the backup's position %d", threshold, position)
}

// highestRevisions returns the highest GC threshold and last revision of all replicas.
func (u upgrade) highestRevisions() (threshold, last shard.Revision) {
	for n := range u.servingNodes {
		for _, r := range n.node.Store().Replicas() {
			if s, ok := r.State(); ok {
				threshold, last = max(threshold, s.GCThreshold), max(last, s.LastRevision)
			}
		}
	}
	return threshold, last
}
