//go:build planted

package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/planted"
	"github.com/kiloraft/kiloraft/internal/planted/plantedtest"
)

// Each of these bugs makes the test fail that is named for its rule.
func TestPlantedBugsOfWatchesAndLeases(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.ClosedDuringAllocation, Test: TestCloseWaitsForOwnWrites},
		{Bug: planted.LeaseAtStart, Test: TestLeaseEndsDuringTheAllocation},
		{Bug: planted.BlindDelete, Test: TestDeleteLeased},
	})
}
