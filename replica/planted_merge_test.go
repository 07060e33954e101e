//go:build planted

package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfMerges(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.FrozenReads, Test: TestFrozenShardServesNothing},
		{Bug: planted.MajorityReady, Test: TestCommitWaitsForEveryNode},
		{Bug: planted.ReadyUnsynced, Test: TestReadyIsDurable},
		{Bug: planted.ReadyAnyFreeze, Test: TestOnlyAnOpenLeftReplicaPins},
		{Bug: planted.ReadyWithoutLeft, Test: TestOnlyAnOpenLeftReplicaPins},
		{Bug: planted.ReadyDuringSnapshot, Test: TestNotReadyWhileTheRightReplicaMayChange},
		{Bug: planted.ThawByTimeout, Test: TestOnlyAnAppliedAbortThaws},
	})
}
