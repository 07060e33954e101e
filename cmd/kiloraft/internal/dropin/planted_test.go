//go:build planted

package dropin

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.RestrictionIgnored, Test: TestNoRestrictionIsIgnored},
		{Bug: planted.NoDecoy, Test: TestDefaults},
		{Bug: planted.IntentForgotten, Test: TestIntentOutlivesItsFlags},
	})
}
