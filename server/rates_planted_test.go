//go:build planted

package server

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/internal/testkit/planted/plantedtest"
)

func TestPlantedBugsOfRates(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{{Bug: planted.ChargedBeforeCheck, Test: TestRatesOnEveryPath}})
}
