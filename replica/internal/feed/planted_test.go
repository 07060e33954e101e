//go:build planted

package feed

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.HoldAfterAdvance, Test: TestUnrelatedWatchGoesOn},
		{Bug: planted.FloorNotRaised, Test: TestUnrelatedWatchGoesOn},
		{Bug: planted.EndedWithoutClosing, Test: TestFeedThatEndsTellsItsClosedRevision},
		{Bug: planted.OpenStartConfirmed, Test: TestFirstResponseConfirmsTheStart},
		{Bug: planted.ExclusiveBeyondSpan, Test: TestRevisionOfTwoSubscriptionsIsNotExclusive},
	})
}
