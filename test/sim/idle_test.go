package sim

import (
	"testing"
	"time"
)

// The periodic reads of the meta shard are polls, which need no roll call.
func TestIdleClusterMakesNoRollCalls(t *testing.T) {
	runDistant(t, 400*time.Microsecond, func(d *distant) {
		u := upgrade{d.Script, d.run.cluster, &d.run.checker.versions}
		u.requireChange(d.nodes[0], u.enable()) // nodes then read the policy every second
		calls := func() (n uint64) {
			for _, node := range d.nodes {
				n += node.node.Host().RollCalls().Calls()
			}
			return n
		}
		d.run.cluster.digestsPaused = true
		d.count(d.nodes[0], putOf(d.key(0)))
		d.Sleep(15 * time.Second)
		before := calls()
		d.Sleep(time.Minute)
		const cleanups = 3 // placement looks for outdated records in the directory, which a poll must not decide
		d.Require(before > 0 && calls() <= before+cleanups, "%d calls in a minute, and %d before", calls()-before, before)
	}, func(cfg *Config) { cfg.Policy = true })
}
