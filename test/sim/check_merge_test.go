package sim

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestMergeVerdicts(t *testing.T) {
	id := shard.MergeID{Left: 2, ConfVersion: 1}
	for name, c := range map[string]struct {
		tamper func(merge *loggedMerge, right, merged *shard.Descriptor)
		want   string
	}{
		"a merge":              {func(*loggedMerge, *shard.Descriptor, *shard.Descriptor) {}, ""},
		"after an abort":       {func(m *loggedMerge, _, _ *shard.Descriptor) { m.aborted = true }, "is aborted"},
		"after a refusal":      {func(m *loggedMerge, _, _ *shard.Descriptor) { m.toldAborted = true }, "a caller was told"},
		"for an earlier merge": {func(_ *loggedMerge, right, _ *shard.Descriptor) { right.Merge.ID.ConfVersion-- }, "is not frozen"},
		"across a kept border": {func(_ *loggedMerge, right, _ *shard.Descriptor) { right.Mergeable = false }, "is kept"},
		"by an operator":       {func(m *loggedMerge, right, _ *shard.Descriptor) { m.evenIfKept, right.Mergeable = true, false }, ""},
		"on other nodes":       {func(_ *loggedMerge, right, _ *shard.Descriptor) { right.Replicas[0].Node++ }, "on the same nodes"},
		"with a low version":   {func(_ *loggedMerge, _, merged *shard.Descriptor) { merged.Epoch.Version = 2 }, "the merged epoch"},
		"with a short span":    {func(_ *loggedMerge, _, merged *shard.Descriptor) { merged.Span.End = userKey("x") }, "the merged span"},
	} {
		t.Run(name, func(t *testing.T) {
			left, right, merged := userShard(2, 1, "", "\x02m"), userShard(3, 4, "\x02m", ""), userShard(2, 5, "", "")
			right.Mergeable, right.Merge, merged.Epoch.ConfVersion = true, shard.Merge{Phase: shard.MergeFrozen, ID: id}, 2
			ck := newTestLog().checker
			ck.merges.begun[id] = &loggedMerge{}
			c.tamper(ck.merges.begun[id], &right, &merged)
			ck.setInitialShards([]shard.Descriptor{{ID: shard.MetaID, Span: shard.SystemSpan()}, left, right})
			verdict(t, ck.applyCommit(logIndex{2, 11}, &shard.MergeCommand{ID: id, Right: right}, &left, &merged), c.want)
			if c.want != "" {
				return
			}
			ck.coverage.remove(right.ID)
			ck.recordDescriptor("n1", &merged)
			ck.recordDescriptor("n2", &right) // late
			ck.checkCoverage()
			verdict(t, ck.Err(), "")
			right.Epoch.ConfVersion++
			ck.recordDescriptor("n2", &right)
			verdict(t, ck.Err(), "goes on to epoch")
		})
	}
}
