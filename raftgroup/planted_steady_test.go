//go:build planted

package raftgroup

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfSteadyClocks(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.ClockAdvancedLate, Test: TestSteadyTransferTakesAnElectionTimeout},
		{Bug: planted.ClockCountsStall, Test: TestSteadyClockSkipsAStall},
		{Bug: planted.OwedAnswerIgnored, Test: TestSteadyLeaderRepeatsAppendToOneFollower},
		{Bug: planted.LastEntryWaits, Test: TestSteadyFollowersApplyTheLastEntry},
		{Bug: planted.RoundCommitsUnheld, Test: TestSteadyLeaderSleepsWithoutAMember},
	})
}
