package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var outboxScenarios = addScripts(map[string]scripted{
	"OutboxWhileShardsChange": {outboxWhileShardsChange, func(cfg *Config) {
		cfg.Outbox, cfg.Workload.Clients, cfg.Workload.Watchers = true, 4, 1
		cfg.Workload.LeaseInterval = 50 * time.Millisecond
	}},
})

func TestOutboxScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, outboxScenarios)
}

// outboxThroughUpgrade has the clients append from the start. No append succeeds before the finalization.
func outboxThroughUpgrade(u upgrade) {
	w := u.run.workload
	u.roll(newBinary, u.nodes...)
	u.Require(w.Outbox == OutboxCounts{}, "before the finalization: %+v", w.Outbox)
	u.finalize()
	u.Until("the outbox is written and read", func() bool { return w.Outbox.Appended > 10 && w.Outbox.Read > 10 })
}

func outboxWhileShardsChange(s *Script) {
	w := s.run.workload
	s.Split(outboxPrefix)
	s.Split(shard.StampsAbove(outboxPrefix, w.observed.newestRevision()+500).Start)
	mergeAndSplitAll(s)
	s.Until("the outbox is written and read", func() bool { return w.Outbox.Appended > 100 && w.Outbox.Read > 100 })
}
