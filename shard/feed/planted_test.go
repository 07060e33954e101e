//go:build planted

package feed

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/internal/testkit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.HoldAfterAdvance, Test: TestUnrelatedWatchGoesOn},
		{Bug: planted.FloorNotRaised, Test: TestUnrelatedWatchGoesOn},
		{Bug: planted.EndedWithoutClosing, Test: TestFeedThatEndsTellsItsClosedRevision},
		{Bug: planted.ExclusiveBeyondSpan, Test: TestRevisionOfTwoSubscriptionsIsNotExclusive},
	})
}
