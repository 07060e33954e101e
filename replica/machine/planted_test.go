//go:build planted

package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// Each planted bug of this package breaks the rule that it names.
func TestPlantedBugs(t *testing.T) {
	defer planted.Choose("")
	for _, c := range []struct {
		bug  planted.Bug
		op   []byte
		want string
	}{
		{planted.RetryWithoutLookup, versioned(6, 1, retry(put("k", "one"), 4)), "at 6"},
		{planted.NoMarkerForNoOp, versioned(8, 3, retry(batch("k=two", "k=three", "?k"), 4)), "at 8 holds [ @8]"},
		{planted.StaleRevisionApplied, versioned(4, 2, put("k", "below")), "at 4"},
	} {
		for _, on := range []bool{false, true} {
			b := newFixture(t, userState())
			b.must(versioned(5, 1, put("k", "one")))
			planted.Choose("")
			if on {
				planted.Choose(c.bug)
			}
			if c.bug == planted.NoMarkerForNoOp {
				b.must(versioned(6, 3, retry(batch("k=two", "k=three", "?k"), 4)))
				b.must(versioned(7, 4, put("k", "two")))
			}
			res := b.must(c.op)
			if got := describe(res); (got == c.want) != on {
				t.Errorf("%s, on %t: %s", c.bug, on, got)
			}
			b.end()
			b.close()
		}
	}
	// Revision 0 is refused with any bug.
	planted.Choose(planted.StaleRevisionApplied)
	b := newFixture(t, userState())
	defer b.close()
	if res := b.must(operation(0, 2, shard.Command{Kind: shard.KindPut, Key: key("k")})); res.Err != ErrStaleRevision {
		t.Errorf("%+v", res)
	}
	b.end()
}

func TestPlantedBugsOfDryRuns(t *testing.T) {
	defer planted.Choose("")
	for bug, adoptFirst := range map[planted.Bug]bool{planted.DryRunOfOldState: false, planted.DryRunKept: true} {
		planted.Choose(bug)
		if scanAfterStaleDryRun(t, adoptFirst) == scanAfterDelete {
			t.Errorf("%s: the scan lacks the deleted key", bug)
		}
	}
}

func TestPlantedBugsOfTheCacheInDryRuns(t *testing.T) {
	defer planted.Choose("")
	for _, bug := range []planted.Bug{planted.DryRunReadsStaleCache, planted.DryRunLeavesStaleCache} {
		planted.Choose(bug)
		if within, after := comparesAroundADryRun(t); within && after {
			t.Errorf("%s: both compares hold", bug)
		}
	}
}
