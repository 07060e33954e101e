//go:build releases

package frozen

import (
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

const manifests = "**/clusterversion/testdata/*.sum"

func TestReleasedManifestsNeverChange(t *testing.T) {
	r := openRepository(t)
	today := map[string]string{}
	for _, file := range strings.Fields(r.git("ls-files", "--cached", "--others", "--exclude-standard", "--", ":(glob)"+manifests)) {
		if text, err := os.ReadFile(filepath.Join(r.dir, file)); err == nil {
			today[path.Base(file)] = string(text)
		}
	}
	for _, file := range r.released(manifests) {
		if text, exists := today[path.Base(file.path)]; !exists || text != r.read(file) {
			t.Errorf("the manifest %s is gone, or differs from the one of release %s. Restore it (git show %s:%s), "+
				`and put the change under the open cluster version. See docs/internals/formats.md.`,
				path.Base(file.path), file.commit, file.commit, file.path)
		}
	}
}

func TestSupplementsComeWithoutProductionCode(t *testing.T) {
	r := openRepository(t)
	for _, first := range addedManifests(r) {
		if _, supplement := goldentest.ManifestVersion(path.Base(first.path)); !supplement {
			continue
		}
		for _, file := range strings.Fields(r.git("diff", "--name-only", "--no-renames", first.commit+"^", first.commit)) {
			if !strings.HasSuffix(file, "_test.go") && !strings.HasSuffix(file, ".md") && !strings.Contains(file, "/testdata/") {
				t.Errorf("commit %s adds the supplement %s, and changes %s. A supplement is for formats that its version already had, so its commit "+
					"has only tests, their data and docs. A new format belongs to the open cluster version.", first.commit, path.Base(first.path), file)
			}
		}
	}
}

// addedManifests returns each manifest as of the commit that added it.
func addedManifests(r repository) (added []committedFile) {
	seen := map[string]bool{}
	for _, f := range r.writes(manifests) {
		if name := path.Base(f.path); !seen[name] {
			seen[name], added = true, append(added, f)
		}
	}
	return added
}
