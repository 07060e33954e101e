//go:build planted

package closed

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{{Bug: planted.BusyReplicaForgotten, Test: TestBusyReplicasKeepTheirAge}})
}
