package goldentest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// List collects a set of lines, and compares it with the golden files of all cluster versions together.
// The file of a version has the lines that it added. So a new version extends the set, and no file changes.
type List struct {
	t      testing.TB
	name   string
	update bool
	lines  []string
}

// NewList returns the list in the files testdata/v<version>_<name>.list.golden. With update, Check adds
// the lines that no file has to the file of the newest version. It never removes a line.
func NewList(t testing.TB, name string, update bool) *List {
	return &List{t: t, name: name, update: update}
}

// Add adds a line unless the list has it, and returns it.
func (l *List) Add(format string, args ...any) string {
	line := fmt.Sprintf(format, args...)
	if !slices.Contains(l.lines, line) {
		l.lines = append(l.lines, line)
	}
	return line
}

// Check fails the test unless the files have exactly the lines that were added. It returns the version
// of each line in the files.
func (l *List) Check() map[string]clusterversion.Version {
	l.t.Helper()
	versions := map[string]clusterversion.Version{}
	for _, entry := range clusterversion.All {
		for _, line := range l.read(entry.Version) {
			if !slices.Contains(l.lines, line) {
				l.t.Errorf("%s has %q, which is no longer true.\n%s", l.path(entry.Version), line, advice)
			}
			if earlier, ok := versions[line]; ok {
				l.t.Errorf("%s has %q, and so has %s; remove the later line", l.path(entry.Version), line, l.path(earlier))
			}
			versions[line] = entry.Version
		}
	}
	added := slices.DeleteFunc(slices.Clone(l.lines), func(line string) bool { return versions[line] != 0 })
	switch {
	case len(added) == 0:
	case l.update:
		writeFile(l.t, l.path(clusterversion.Newest), strings.Join(append(l.read(clusterversion.Newest), added...), "\n")+"\n")
		for _, line := range added {
			versions[line] = clusterversion.Newest
		}
	default:
		l.t.Errorf("no cluster version has these lines in its list %q:\n  %s\n%s", l.name, strings.Join(added, "\n  "), advice)
	}
	return versions
}

func (l *List) path(v clusterversion.Version) string {
	return filepath.Join(folder, fmt.Sprintf("v%d_%s%s", v, l.name, listSuffix))
}

// read returns the lines of a version. One that added nothing has no file.
func (l *List) read(v clusterversion.Version) (lines []string) {
	text, err := os.ReadFile(l.path(v))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.TrimSuffix(line, "\n"))
	}
	return lines
}
