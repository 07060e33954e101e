//go:build planted

package backup

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.CutUnclosed, Test: TestFileEndsAtAClosedRevision},
		{Bug: planted.ClockReadFirst, Test: TestNothingBegunAfterATimeIsRestored},
		{Bug: planted.ResumeAtHighest, Test: TestHoleBeforeTail},
		{Bug: planted.RangeAtLatest, Test: TestOnceCopiesRangesAtFreshRevisions},
		{Bug: planted.LeaseSinceListing, Test: TestLeasesSinceTheLastListing},
		{Bug: planted.GapSkipped, Test: TestHoldRunsOut},
		{Bug: planted.RecoveryUnnoticed, Test: TestRecoveryBreaksChain},
	})
}
