//go:build planted

package client_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.HighestSnapshot, Test: TestFirstReadsAreOfOneRevision},
		{Bug: planted.MissingNotReread, Test: TestFirstReadsAreOfOneRevision},
		{Bug: planted.CachedReadUnchecked, Test: TestConflictsOfTransactions},
		{Bug: planted.AddHidesValue, Test: TestAddsOfATransaction},
		{Bug: planted.OneQueue, Test: client.TestOnlyTransactionsThatShareKeysWait},
		{Bug: planted.WaitToDeadline, Test: client.TestWaitLeavesTimeForAnAttempt},
		{Bug: planted.OutdatedHandover, Test: client.TestOutdatedHandoverIsIgnored},
		{Bug: planted.EndlessHandovers, Test: TestHandover},
		{Bug: planted.PrefixInNamespace, Test: TestCallsStayInTheirNamespace},
		{Bug: planted.EndlessSharedWait, Test: TestEveryCallEndsInTimeAndNamesTheCause},
		{Bug: planted.UnexplainedWait, Test: TestEveryCallEndsInTimeAndNamesTheCause},
		{Bug: planted.SentAfterTimeout, Test: TestEveryCallEndsInTimeAndNamesTheCause},
		{Bug: planted.InnerCallsReported, Test: TestEveryFailureIsReportedOnce},
		{Bug: planted.FailedKeyBeforeGate, Test: TestConflictNamesItsKey},
	})
}
