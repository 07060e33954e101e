//go:build planted

package console

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.KeyAsHTML, Test: TestScriptsMakeNoHTMLOfText},
		{Bug: planted.KeyAsHTML, Test: TestEveryResponseHasTheHeaders},
	})
}
