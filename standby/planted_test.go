//go:build planted

package standby

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.LeaseBeforeDeletes, Test: TestKeysOfAnEndedLeaseGoAfterALoss},
		{Bug: planted.LagFromHeartbeat, Test: TestLagCountsOnlyWhatIsReached},
		{Bug: planted.CompactionSkipped, Test: TestCatchesUpAfterACompaction},
		{Bug: planted.WipedSourceFollowed, Test: TestRefusesAnotherHistory},
		{Bug: planted.UnfencedFirst, Test: TestPromotionIsCancelledAfterEachStep},
	})
}
