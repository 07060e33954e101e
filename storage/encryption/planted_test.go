//go:build planted

package encryption

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.HeaderUnsynced, Test: TestCrashLeavesASoundHeaderOrNoBody},
		{Bug: planted.SaltReused, Test: TestTwoImagesOfAReusedFileShowNothing},
		{Bug: planted.ZerosEncrypted, Test: TestTwoImagesOfAFileThatIsWrittenAheadShowNothing},
		{Bug: planted.EncryptedInPlace, Test: TestFullDiskAtEachOperation},
		{Bug: planted.ReuseNotUndone, Test: TestFullDiskAtEachOperation},
	})
}
