package offline

// A recovery aborts a merge that it finds: an open left shard becomes aborted, and a frozen right shard serves again. The node had both
// replicas whole when it was ready for the merge, and without that nothing was committed. So only the writes are lost that the merged
// shard has acknowledged without this node, as in any recovery.
//
// An open replica and the frozen one of the same merge are recovered together or not at all. Otherwise the left one could still apply
// the commit, and take over keys that the right one serves.
//
// A commit that waits in the log is refused like a split (recover_unapplied.go).

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// recoveredMerge returns what a recovery leaves of a shard's merge. The leader of an aborted shard ends the merge as usual.
func recoveredMerge(m shard.Merge) shard.Merge {
	switch m.Phase {
	case shard.MergeOpen:
		m.Phase = shard.MergeAborted
	case shard.MergeFrozen:
		return shard.Merge{}
	}
	return m
}

// pairMerges sets MergesWith in the plans of a store.
func pairMerges(plans []Recovery) {
	for i := range plans {
		left := &plans[i]
		m := left.Before.Merge
		if m.Phase != shard.MergeOpen {
			continue
		}
		if k := indexOfPlan(plans, m.Right); k >= 0 && plans[k].Before.Merge.Is(shard.MergeFrozen, m.ID) {
			left.MergesWith, plans[k].MergesWith = m.Right, left.Before.ID
		}
	}
}

func indexOfPlan(plans []Recovery, id shard.ID) int {
	return slices.IndexFunc(plans, func(p Recovery) bool { return p.Before.ID == id })
}

// RefusalAmong returns why Recover refuses the plan if it gets these plans, or nil. It does not include Refusal.
func (p *Recovery) RefusalAmong(plans []Recovery) error {
	if p.MergesWith == 0 || indexOfPlan(plans, p.MergesWith) >= 0 {
		return nil
	}
	return fmt.Errorf("shard %d cannot be recovered without shard %d: the two are being merged; recover both from the same store", p.Before.ID, p.MergesWith)
}
