//go:build planted

package authn

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.RoleByHeader, Test: TestOnlyTheInsecurePortReadsTheRoleHeader},
		{Bug: planted.WatchSurvives, Test: TestOpenCallsEndWhenTheyLoseARight},
		{Bug: planted.TokenOutlivesPassword, Test: TestTokensEnd},
		{Bug: planted.RevocationUnread, Test: TestCertificateWaitsForAListThatWasHeardOf},
		{Bug: planted.RevokedWrite, Test: TestWritesOfACertificateNameTheListThatWasChecked},
		{Bug: planted.CacheBeforeBucket, Test: TestCacheIsBehindTheBucket},
	})
}
