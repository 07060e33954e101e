//go:build planted

package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/internal/testkit/planted/plantedtest"
)

func TestPlantedBugsOfMerges(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.FrozenWrites, Test: TestFrozenStateNeverChanges},
		{Bug: planted.LastNotMax, Test: TestCommitJoinsTheStates},
		{Bug: planted.SecondShareDropped, Test: TestTwoSharesInOneShard},
		{Bug: planted.RecentKept, Test: TestSplitWriteMergeRead},
	})
}
