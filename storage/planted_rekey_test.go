//go:build planted

package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfRekeying(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.RenamedUnsynced, Test: TestPowerFailsDuringAChangeOfKey},
		{Bug: planted.CopyForgotten, Test: TestStoreIsEncryptedRotatedAndDecrypted},
	})
}
