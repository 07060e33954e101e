//go:build planted

package shard

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfMerges(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.CommitAfterAbort, Test: TestMergeCommandsInEveryPhase},
		{Bug: planted.ThawAnyMerge, Test: TestMergeCommandsInEveryPhase},
		{Bug: planted.ThawNoFence, Test: TestMergeCommandsInEveryPhase},
		{Bug: planted.MoveWhileOpen, Test: TestNoOtherChangeDuringAMerge},
		{Bug: planted.MoveWhileFrozen, Test: TestNoOtherChangeDuringAMerge},
		{Bug: planted.VersionNotMax, Test: TestMergedDescriptor},
		{Bug: planted.AbsorbedBySpan, Test: TestMergedDescriptor},
	})
}
