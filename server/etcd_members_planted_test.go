//go:build planted

package server_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfMembers(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.ClientAsNode, Test: TestWhichCertificateIsAMember},
		{Bug: planted.OpenPeerPort, Test: TestOnlyMembersGetTheSecret},
		{Bug: planted.ForcedAgain, Test: TestAForceFlagThatWasLeftSplitsNoCluster},
		{Bug: planted.WALIgnored, Test: TestTakeoverRefusesWhatWouldLoseWrites},
		{Bug: planted.ServedBeforeFence, Test: TestNobodyServesBeforeAllHaveFenced},
	})
}
