package sim

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// In these scenarios large deletes and merges meet.
var deleteAndMergeScenarios = addScripts(map[string]scripted{
	"EmptiedShardsMerge": {script: emptiedShardsMerge, adjust: func(cfg *Config) { cfg.Nodes, cfg.Workload.Watchers = 4, 1 }},
})

func TestDeleteAndMergeScenarios(t *testing.T) { runScripts(t, deleteAndMergeScenarios) }

// emptiedShardsMerge deletes everything, and merges all shards while they sweep. They are on different nodes at first.
func emptiedShardsMerge(s *Script) {
	c := s.run.cluster
	s.Split(s.run.workload.keys[4])
	s.Fill(shard.UserSpan())
	all := s.DeleteAll(shard.Span{Start: s.run.workload.keys[0], End: shard.UserSpan().End})
	s.UntilApplied(shard.KindSweep, nil)
	for len(c.shards()) > 2 {
		s.Merge(c.shards()[2].Span.Start)
	}
	s.UntilSwept()
	s.Until("the delete returns", func() bool { return all.Outcome != pending })
	s.Require(all.Outcome == done && c.checker.writes.sweeps.deletes == 1, "there was no large delete: %v", all)
}
