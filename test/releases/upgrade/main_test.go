//go:build releases

package upgrade

import (
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// The paths of today's programs. TestMain builds them.
var today, todaysLoad, todaysReplay string

func TestMain(m *testing.M) {
	releasetest.Main(m, func(dir string) {
		today, todaysLoad, todaysReplay = filepath.Join(dir, "kiloraft"), filepath.Join(dir, "load"), filepath.Join(dir, "replay")
	}, "./load", "./replay")
}

// earlier is an earlier cluster version, with the path of its binary.
type earlier struct {
	history.EarlierVersion
	binary string
}

// forEarlierVersions runs a test for each earlier cluster version at which today's nodes run, too.
func forEarlierVersions(t *testing.T, test func(t *testing.T, old earlier)) {
	forVersions(t, clusterversion.Oldest, clusterversion.Newest, test)
}

// forMigratedVersions runs a test for each cluster version whose stores today's nodes migrate.
func forMigratedVersions(t *testing.T, test func(t *testing.T, old earlier)) {
	forVersions(t, clusterversion.V1, clusterversion.Oldest, test)
}

// forVersions runs a test for the versions in [first, end), in parallel with other tests. With -short it runs only
// version 1 and the last release's, so that CI does not build more binaries with each release.
func forVersions(t *testing.T, first, end clusterversion.Version, test func(t *testing.T, old earlier)) {
	t.Parallel()
	for i, e := range history.EarlierVersions {
		if e.Version < first || e.Version >= end || (testing.Short() && i != 0 && i != len(history.EarlierVersions)-1) {
			continue
		}
		t.Run(e.Commit, func(t *testing.T) { test(t, earlier{e, releasetest.Binary(t, e.Commit)}) })
	}
}

// lastRelease returns the binary of the last release.
func lastRelease(t *testing.T) string {
	return releasetest.Binary(t, history.Releases[len(history.Releases)-1])
}
