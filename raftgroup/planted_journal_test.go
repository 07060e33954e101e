//go:build planted

package raftgroup

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfTheJournal(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.JournalNotLeft, Test: TestSnapshotVoidsTheJournal},
		{Bug: planted.JournalNotLeft, Test: TestRemovalVoidsTheJournal},
		{Bug: planted.JournalReleased, Test: TestStoppedReplicaKeepsItsEntriesInTheJournal},
	})
}
