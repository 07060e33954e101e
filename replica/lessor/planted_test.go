//go:build planted

package lessor

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.CandidatesRemembered, Test: TestLeaseIsSearchedUnlessAllPutsNameTheirKeys},
		{Bug: planted.CandidateReadEarly, Test: TestOnlyTheCandidatesOfASmallLeaseAreRead},
		{Bug: planted.GrantCoverForgotten, Test: TestKeepAliveRightAfterAGrantWritesNothing},
		{Bug: planted.ForeignRevoke, Test: TestWhoMayUseALease},
		{Bug: planted.LeaseEndsInRestore, Test: TestNoLeaseEndsInARestore},
		{Bug: planted.LeaseKeysUnchecked, Test: TestEveryListedKeyNeedsRead},
	})
}
