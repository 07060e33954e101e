//go:build planted

package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfTheJournal(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.JournalBeforeGate, Test: TestJournalWaitsForItsClusterVersion},
		{Bug: planted.JournalUnbounded, Test: TestJournalKeepsToItsBudgetWithoutRetirements},
		{Bug: planted.JournalDeletedEarly, Test: TestCrashAtEachStepOfARetirement},
		{Bug: planted.JournalNotVoided, Test: TestJournalAgreesWithAModel},
		{Bug: planted.JournalLosesAnchor, Test: TestCrashAtEachStepOfARetirement},
		{Bug: planted.JournalLosesProgress, Test: TestCrashAtEachStepOfARetirement},
		{Bug: planted.JournalEvicted, Test: TestEntriesOfTheJournalAreNotEvicted},
		{Bug: planted.JournalTakesAnyState, Test: TestJournalAgreesWithAModel},
		{Bug: planted.JournalNotInView, Test: TestSnapshotHasTheProgressOfItsData},
	})
}
