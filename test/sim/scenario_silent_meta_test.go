package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The node that leads the meta shard falls silent, while another node leads a shard. Writes to that
// shard may stand for the election of the next meta leader, and hardly longer.
func TestSilentMetaLeaderDelaysWritesByAnElection(t *testing.T) {
	cputest.Long(t)
	for seed := range uint64(3) {
		if delays := delaysAfterMetaElections(t, firstSeed+seed); len(delays) < 3 || slices.Max(delays) > 50*time.Millisecond {
			t.Errorf("seed %d: writes waited for %v after the election", firstSeed+seed, delays)
		}
	}
}

func delaysAfterMetaElections(t *testing.T, seed uint64) (delays []time.Duration) {
	cfg := config(t, seed)
	cfg.Nodes, cfg.Bootstrap, cfg.Duration = 3, new(true), 25*time.Second
	cfg.Workload = &WorkloadConfig{Clients: 1, Concurrent: 1, Keys: 6, ValueBytes: 40, Think: time.Second, RawClientInterval: time.Second}
	cfg.Scenario = func(s *Scenario) {
		key := s.run.workload.keys[0]
		// A batch of gets waits for a revision as a write does.
		gets := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: key}}}
		var again func()
		again = func() {
			var meta, writer *Node
			s.When(func() bool {
				meta, writer = s.Leader(shard.MetaID), s.Leader(s.run.cluster.shardOf(key))
				if meta != nil && meta == writer {
					s.TransferLeader(s.run.cluster.shardOf(key), s.otherNode(meta))
				}
				return meta != nil && writer != nil && meta != writer
			}, func() {
				// The first batch teaches the router who leads the shard.
				writer.node.Router().Do(gets, 0, func(shard.Result, error) {
					release := s.PauseIsolated(meta)
					var elected, written time.Duration
					s.When(func() bool { l := s.Leader(shard.MetaID); return l != nil && l != meta }, func() { elected = s.run.loop.now })
					writer.node.Router().Do(gets, 0, func(shard.Result, error) { written = s.run.loop.now })
					s.When(func() bool { return elected > 0 && written > 0 }, func() {
						delays = append(delays, written-elected)
						release()
						s.After(time.Second, again)
					})
				})
			})
		}
		s.After(2*time.Second, again)
	}
	runSeed(t, cfg)
	return delays
}
