//go:build planted

package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/planted"
	"github.com/kiloraft/kiloraft/internal/planted/plantedtest"
)

// Each of these bugs makes the test fail that is named for its rule.
func TestPlantedBugsOfTransactions(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.DecisionForgottenEarly, Test: TestParticipantAwayPastRetention},
		{Bug: planted.PartsEndedUndetermined, Test: TestLeaderLostWithDecideInLog},
		{Bug: planted.AttemptIDKept, Test: TestLateEndOfEarlierAttempt},
		{Bug: planted.ReadsIgnoreParts, Test: TestPagedScanAcrossAPart},
		{Bug: planted.ReadsAtRevisionIgnoreParts, Test: TestOldReadRepeatedElsewhere},
		{Bug: planted.FollowersIgnoreParts, Test: TestFollowerReadMeetsPart},
		{Bug: planted.PartsNotedAfterView, Test: TestPartEndsAfterTheViewIsOpened},
		{Bug: planted.ScanWaitsForPageOnly, Test: TestPagedScanAcrossAPart},
		{Bug: planted.SnapshotWithoutParts, Test: TestSnapshotCarriesParts},
		{Bug: planted.DigestPassesParts, Test: TestDigestAmidParts},
		{Bug: planted.NobodyGivesWay, Test: TestTransactionsInACircle},
		{Bug: planted.StaleScan, Test: TestSearchAnswersForClosedShardsOnly},
	})
}
