//go:build planted

package rollcall

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/internal/testkit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.EarlierIncarnationCounts, Test: TestAnswerToAnEarlierProcessIsIgnored},
		{Bug: planted.StaleVoucherCounts, Test: TestVoucherConfirmsOnlyItsOwnPromise},
	})
}
