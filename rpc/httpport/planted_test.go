//go:build planted

package httpport

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.CrossSitePut, Test: TestPagesOfOtherSitesAreRefused},
		{Bug: planted.ReboundHost, Test: TestReboundNamesAreRefused},
	})
}
