//go:build planted

package repository

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.SharedName, Test: TestTwoWritersOfOneFullBackup},
		{Bug: planted.RestoreInsideCopy, Test: TestNoRevisionInsideCopy},
		{Bug: planted.ForeignCluster, Test: TestForeignCluster},
		{Bug: planted.ExpireToEnd, Test: TestExpireKeepsWhatKeepNeeds},
		{Bug: planted.LeaseSinceListing, Test: TestLeasesSinceListing},
	})
}
