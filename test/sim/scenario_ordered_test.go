package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var orderedScenarios = addScripts(map[string]scripted{
	"OrderedBatchesWhileShardsChange": {orderedBatchesWhileShardsChange, func(cfg *Config) {
		cfg.OrderedBatches, cfg.Workload.Clients, cfg.Workload.Watchers = true, 4, 1
		cfg.Workload.LeaseInterval = 50 * time.Millisecond
	}},
})

func TestOrderedScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, orderedScenarios)
}

func orderedBatchesWhileShardsChange(s *Script) {
	mergeAndSplitAll(s)
	n := s.run.workload.OrderedBatches
	s.Require(n > 10, "only %d ordered batches have written", n)
}
