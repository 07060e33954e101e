package clusterversion_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the manifest of the newest version")

// A golden file that -update has rewritten no longer has the hash in its version's manifest. Only the newest version's
// manifest is ever written anew, and test/releases/frozen refuses that once a release has the version.
func TestManifestsHaveAllGoldenFiles(t *testing.T) {
	if *update {
		manifest, err := goldentest.Manifest(os.DirFS(moduleRoot(t)), clusterversion.Newest)
		if err == nil {
			err = os.WriteFile(fmt.Sprintf("testdata/v%d.sum", clusterversion.Newest), []byte(manifest), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var versions []clusterversion.Version
	for _, entry := range clusterversion.All {
		versions = append(versions, entry.Version)
	}
	problems, err := goldentest.CheckManifests(os.DirFS(moduleRoot(t)), os.DirFS("testdata"), versions)
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range problems {
		t.Error(problem)
	}
}

func moduleRoot(t *testing.T) string {
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("no folder above this one has a go.mod")
	return ""
}
