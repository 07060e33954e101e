//go:build planted

package server

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfRates(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{{Bug: planted.ChargedBeforeCheck, Test: TestRatesOnEveryPath}})
}
