//go:build releases

package frozen

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

// Operators edit the packages' files in /etc/default. If a new package changes such a file, even in a comment, dpkg asks
// which version to keep, and an unattended upgrade fails.
func TestEnvironmentFilesAreAsReleased(t *testing.T) {
	r := openRepository(t)
	last := history.Releases[len(history.Releases)-1]
	for _, path := range []string{"docs/deploy/kiloraft.env", "docs/deploy/kiloraft-backup.env"} {
		current, err := os.ReadFile(filepath.Join(r.dir, path))
		if err != nil {
			t.Fatal(err)
		}
		if string(current) != r.read(committedFile{last, path}) {
			t.Errorf("%s has changed since the last release; run git checkout %s -- %[1]s", path, last)
		}
	}
}
