//go:build planted

package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfSavedCounts(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.CountsSavedLater, Test: TestCountAfterAStartReadsNoKey},
		{Bug: planted.CountsLoadedLate, Test: TestLoadedIndexSeesTheFirstEntry},
		{Bug: planted.CountRecordsKept, Test: TestStartRightAfterASnapshot},
		{Bug: planted.CountsBeyondSpan, Test: TestStartRightAfterASplit},
		{Bug: planted.CountFloorKept, Test: TestCountBeforeTheLastCreateOfALoadedSegment},
		{Bug: planted.CountChecksumIgnored, Test: TestDamagedIndexIsBuiltAnew},
	})
}
