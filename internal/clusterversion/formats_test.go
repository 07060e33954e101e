package clusterversion_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/goldentest"
)

// A golden file that -update has rewritten no longer has the hash in its version's manifest.
func TestManifestsHaveAllGoldenFiles(t *testing.T) {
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
