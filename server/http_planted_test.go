//go:build planted

package server

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfHTTP(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.GatewayAsNode, Test: TestJSONCallsAreTheCallers},
		{Bug: planted.CrossSitePut, Test: TestConsoleRefusesOtherSites},
		{Bug: planted.ReboundHost, Test: TestConsoleRefusesOtherSites},
	})
}
