//go:build planted

package clusterconfig

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.ApplyGrantsToLeaver, Test: TestGrantsWaitForRevocations},
		{Bug: planted.ApplyGrantsOldRole, Test: TestGrantsWaitForRevocations},
		{Bug: planted.ApplyLocksOutCaller, Test: TestFilesThatDoNotFitTheCluster},
	})
}
