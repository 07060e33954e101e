//go:build planted

package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/planted"
	"github.com/kiloraft/kiloraft/internal/planted/plantedtest"
)

func TestPlantedBugsOfGuardedWrites(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.RetryGuardedByLeader, Test: TestRetryOfAGuardedWrite},
		{Bug: planted.GuardIgnoresEarlierWrite, Test: TestGuardedWritesThatRace},
		{Bug: planted.PreviousKeptOverEntries, Test: TestGuardOvertakenByATransaction},
	})
}
