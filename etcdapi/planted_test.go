//go:build planted

package etcdapi

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.AllUnavailable, Test: TestOnlyACallThatHasNotBegunGetsTheLearnersError},
		{Bug: planted.StreamsAsLearner, Test: TestOnlyACallThatHasNotBegunGetsTheLearnersError},
		{Bug: planted.RefusedAfterEffect, Test: TestOnlyACallThatHasNotBegunGetsTheLearnersError},
		{Bug: planted.OpenEndAsKey, Test: TestRightsAtBothEdgesOfARange},
		{Bug: planted.EtcdPrevKV, Test: TestRightsAtBothEdgesOfARange},
		{Bug: planted.EtcdNestedTxn, Test: TestRightsAtBothEdgesOfARange},
		{Bug: planted.LockUnchecked, Test: TestRightsToTheQueueOfALock},
	})
}
