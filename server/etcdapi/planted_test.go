//go:build planted

package etcdapi

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/internal/testkit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.OpenEndAsKey, Test: TestRightsAtBothEdgesOfARange},
		{Bug: planted.EtcdPrevKV, Test: TestRightsAtBothEdgesOfARange},
		{Bug: planted.EtcdNestedTxn, Test: TestRightsAtBothEdgesOfARange},
		{Bug: planted.LockUnchecked, Test: TestRightsToTheQueueOfALock},
	})
}
