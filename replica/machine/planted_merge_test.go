//go:build planted

package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfMerges(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.FrozenWrites, Test: TestFrozenStateNeverChanges},
		{Bug: planted.LastNotMax, Test: TestCommitJoinsTheStates},
		{Bug: planted.SecondShareDropped, Test: TestTwoSharesInOneShard},
		{Bug: planted.RecentKept, Test: TestSplitWriteMergeRead},
	})
}
