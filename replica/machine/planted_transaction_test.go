//go:build planted

package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

// Each of these bugs makes the test fail that is named for its rule.
func TestPlantedBugsOfTransactions(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.ResolveBelowLastRevision, Test: TestResolveAboveLastRevision},
		{Bug: planted.ResolveOfReadsForgotten, Test: TestAllocatedBeforeResolveOfReads},
		{Bug: planted.PartReadsNotBlocked, Test: TestPartBlocksUntilItIsResolved},
		{Bug: planted.PartsIgnoredAtApply, Test: TestMarkerBesideAPart},
		{Bug: planted.DecideIgnoresParts, Test: TestDecide},
		{Bug: planted.FenceIgnored, Test: TestLateDecideAfterFence},
		{Bug: planted.FenceOmitsFailedAdd, Test: TestTransactionWhoseAddFails},
		{Bug: planted.FenceNotCopied, Test: TestFenceSurvivesSplit},
		{Bug: planted.NoMarkerForDecision, Test: TestDecidedWithNothingToWrite},
		{Bug: planted.DecideWithoutLookup, Test: TestBatchRepeatedAsTransaction},
		{Bug: planted.PrepareWithoutLookup, Test: TestBatchRepeatedAsTransaction},
		{Bug: planted.PrepareEvaluatedAnew, Test: TestRepeatedPrepareAfterGC},
		{Bug: planted.SplitWithParts, Test: TestSplitWaitsForParts},
		{Bug: planted.SplitWithDecisions, Test: TestSplitWaitsForParts},
		{Bug: planted.GCThresholdPassesParts, Test: TestGCThresholdWaitsForParts},
		{Bug: planted.CursorIgnored, Test: TestRepeatedStep},
		{Bug: planted.SweepAborted, Test: TestSweepOutlivesLateCommands},
		{Bug: planted.LeasedKeyFree, Test: TestPartOfALeaseBlocksItsKeys},
	})
}
