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

// forEarlierVersions runs a test for each earlier cluster version, in parallel with other tests. With -short it
// runs only the first and the last, so that CI does not grow with each release.
func forEarlierVersions(t *testing.T, test func(t *testing.T, old earlier)) {
	forVersionsBefore(t, clusterversion.Newest, test)
}

// forVersionsBefore is forEarlierVersions for a test of binaries that lack what a version has brought.
func forVersionsBefore(t *testing.T, version clusterversion.Version, test func(t *testing.T, old earlier)) {
	t.Parallel()
	for i, e := range history.EarlierVersions {
		if e.Version >= version || (testing.Short() && i != 0 && i != len(history.EarlierVersions)-1) {
			continue
		}
		t.Run(e.Commit, func(t *testing.T) { test(t, earlier{e, releasetest.Binary(t, e.Commit)}) })
	}
}
