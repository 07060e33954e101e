package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The random seeds check adds under all faults. These scenarios have many more of them in less time.
var addScenarios = addScripts(map[string]scripted{
	"AddsWhileShardsChange": {addsWhileShardsChange, func(cfg *Config) {
		cfg.Adds, cfg.Workload.Clients, cfg.Workload.Watchers = true, 4, 1
		cfg.Workload.LeaseInterval = 50 * time.Millisecond
	}},
	"BusyCountersUnderFaults": {busyCountersUnderFaults, func(cfg *Config) {
		noLoad(cfg)
		cfg.Workload.Watchers = 1
	}},
	"FailedAddLosesItsLeader": {failedAddLosesItsLeader, noLoad},
})

func TestAddScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, addScenarios)
}

func addsWhileShardsChange(s *Script) {
	mergeAndSplitAll(s)
	adds := s.run.workload.Adds
	s.Require(adds.Added > 20 && adds.Failed > 0, "adds: %+v", adds)
}

// busyCountersUnderFaults lets parts share counters, while leaders change and the commands between them are lost or late.
// The counters are read all the time.
func busyCountersUnderFaults(s *Script) {
	w, c, l := s.run.workload, s.run.cluster, s.run.cluster.loop
	stopped, shared := false, 0
	s.run.checker.onApply = append(s.run.checker.onApply, func(_ *Node, _ shard.ID, cmd *shard.Command) {
		if cmd.Kind == shard.KindResolve && !cmd.Transaction.After.IsZero() {
			shared++
		}
	})
	for _, wc := range w.clients {
		var next func()
		next = func() {
			if !stopped {
				wc.transferAtOnce(5, func() { s.After(l.between(0, 5*time.Millisecond), next) })
			}
		}
		next()
	}
	randomCounter := func() []byte { return w.counter(l.rand.IntN(counterKeys)) }
	s.Every(30*time.Millisecond, func() { w.clients[0].get(randomCounter(), patientTimeout, func(error) {}) })
	s.Every(50*time.Millisecond, func() { s.run.nemesis.breakStreams() })
	s.Every(50*time.Millisecond, func() { s.TransferLeader(c.shardOf(randomCounter()), s.otherNode()) })
	s.Sleep(2 * time.Second)
	s.crashFor([]*Node{s.otherNode()}, time.Second)
	s.Sleep(3 * time.Second)
	stopped = true
	s.Require(shared > 100, "only %d parts have shared a counter", shared)
}

// mergeAndSplitAll brings the keys into one shard and separates them again, while responses are lost.
func mergeAndSplitAll(s *Script) {
	w, c := s.run.workload, s.run.cluster
	s.Every(40*time.Millisecond, func() { s.run.nemesis.breakStreams() })
	s.Sleep(2 * time.Second)
	var borders [][]byte
	for d := c.descriptorOf(w.keys[0]); d.Span.End[0] == shard.UserKeyspace; d = c.descriptorOf(d.Span.End) {
		borders = append(borders, d.Span.End)
	}
	for _, change := range []func([]byte){s.Merge, s.Split} {
		for _, border := range borders {
			change(border)
			s.Sleep(300 * time.Millisecond)
		}
	}
	s.Require(len(borders) > 0, "there is only one shard")
}

// failedAddLosesItsLeader crashes the leader that has decided a large batch whose add fails. The other shards learn the
// decision, and must not delete. The client sends the batch again, and must learn of the failure.
func failedAddLosesItsLeader(s *Script) {
	w := s.run.workload
	s.Fill(shard.UserSpan())
	s.Sleep(time.Second) // the parts of that batch end
	cmd := w.largeDelete(shard.Span{Start: w.keys[1], End: shard.UserSpan().End})
	cmd.Then = slices.Insert(cmd.Then, 0, shard.BatchOp{Kind: shard.KindAdd, Key: w.keys[0], Delta: 1})
	w.clients[0].retries = 0 // the default
	c := w.clients[0].runMultiOp(cmd, patientTimeout, 0, func() {})
	leader := s.UntilApplied(shard.KindDecide, nil)
	leader.Crash(false, 50*time.Millisecond)
	s.run.nemesis.restartAfter(leader, 3*time.Second)
	s.Until("the batch returns", func() bool { return c.Outcome != pending })
	s.Require(c.addFailed(), "a retry is not told that the add has failed: %v", c)
}

// addsThroughUpgrade has the clients add from the start. No add succeeds before the finalization.
func addsThroughUpgrade(u upgrade) {
	w := u.run.workload
	u.roll(newBinary, u.nodes...)
	add := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindAdd, Key: w.keys[0], Delta: 1}}}
	early := w.clients[0].runMultiOp(add, 10*time.Second, 0, func() {})
	u.Until("the early add returns", func() bool { return early.Outcome != pending })
	u.Require(early.Outcome == refused && w.Adds == AddCounts{}, "before the finalization: %v, %+v", early, w.Adds)
	u.finalize()
	u.Until("adds succeed", func() bool { return w.Adds.Added > 10 })
}
