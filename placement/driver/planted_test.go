//go:build planted

package driver

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.DirectoryNotCleaned, Test: TestLateDirectoryRecord},
		{Bug: planted.AbsorbedBySpan, Test: TestLateDirectoryRecord},
		{Bug: planted.PinRepairedOutside, Test: TestPinsBind},
	})
}
