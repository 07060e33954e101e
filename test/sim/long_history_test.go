package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
)

// Each policy of compaction serves a workload through a restart of all nodes, and lets GC go on.
func TestPoliciesOfCompaction(t *testing.T) {
	cfg := backupHoldConfig(t, firstSeed)
	cfg.Scenario = Scripted(func(script *Script) {
		u := upgrade{script, script.run.cluster, &script.run.checker.versions}
		u.awaitLeaders()
		for _, c := range []struct{ policy, size string }{{"off", "500"}, {"3s", "0"}, {"retention", "0"}} {
			u.setSetting(catalog.EtcdCompaction, c.policy)
			u.setSetting(catalog.EtcdHistorySize, c.size)
			u.Sleep(2 * time.Second)
			u.roll(u.nodes[0].binary, u.nodes...)
			_, written := u.highestRevisions()
			u.Until("GC goes on with "+c.policy, func() bool { threshold, _ := u.highestRevisions(); return threshold > written })
		}
	})
	runSeed(t, cfg)
}
