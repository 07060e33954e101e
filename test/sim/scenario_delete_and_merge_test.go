package sim

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// In these scenarios merges meet large deletes and other operations.
var deleteAndMergeScenarios = addScripts(map[string]scripted{
	"EmptiedShardsMerge":    {script: emptiedShardsMerge, adjust: func(cfg *Config) { cfg.Nodes, cfg.Workload.Watchers = 4, 1 }},
	"MoveOfAnAbsorbedShard": {script: moveOfAnAbsorbedShard},
})

func TestDeleteAndMergeScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, deleteAndMergeScenarios)
}

// moveOfAnAbsorbedShard records an operation for a shard that placement has forgotten. The cluster converges only if it ends.
func moveOfAnAbsorbedShard(s *Script) {
	c, key := s.run.cluster, s.run.workload.keys[4]
	s.Split(key)
	child := c.shardOf(key)
	s.Merge(key)
	s.Sleep(time.Second)
	recorded := false
	c.nodes[0].node.Catalog().BeginOperation(catalog.Operation{Shard: child, Source: 1, Target: 2}, func(_ catalog.Operation, err error) { recorded = err == nil })
	s.Until("the operation is recorded", func() bool { return recorded })
	s.Until("placement has read it", func() bool { return len(c.placementReport().GetOperations()) > 0 })
}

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
