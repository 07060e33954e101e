//go:build releases

package goapi

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

const exceptionsFile = "testdata/exceptions.txt"

// changes has apidiff's messages by their subjects, like "removed" for "storage.Engine.Close".
type changes map[string][]string

// compare returns the incompatible changes between each two folders.
func compare(t *testing.T, root string, dirs ...string) []changes {
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"run", "-trimpath", "./apidiff"}, dirs...)...)
	cmd.Dir, cmd.Stderr = filepath.Join(root, "internal", "tools"), os.Stderr
	all := make([]changes, len(dirs)/2)
	for i := range all {
		all[i] = changes{}
	}
	for line := range strings.Lines(string(must(cmd.Output()))) {
		pair, message, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, text, _ := strings.Cut(message, ": ")
		c := all[must(strconv.Atoi(pair))]
		c[name] = append(c[name], text)
	}
	return all
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// readExceptions returns the lines "RELEASE NAME". In the file each paragraph begins with its reason.
func readExceptions(t *testing.T) (lines []string) {
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(must(os.ReadFile(exceptionsFile)))), "\n\n") {
		if !strings.HasPrefix(paragraph, "# ") {
			t.Errorf("a paragraph of %s has no reason:\n%s", exceptionsFile, paragraph)
		}
		lines = append(lines, slices.DeleteFunc(strings.Split(paragraph, "\n"), func(l string) bool { return l[0] == '#' })...)
	}
	return lines
}

func TestGoAPI(t *testing.T) {
	root, last := must(history.Root()), must(history.Source(history.Releases[len(history.Releases)-1]))
	releases := history.Tested(testing.Short())
	var dirs []string
	for _, release := range releases {
		must(history.Binary(release)) // or apidiff would compile its packages beside the other tests' builds
		source := must(history.Source(release))
		dirs = append(dirs, source, root, source, last)
	}
	found, exceptions, needed := compare(t, root, dirs...), readExceptions(t), map[string]bool{}
	for i, release := range releases {
		today, contradicted := found[2*i], found[2*i+1]
		for name, texts := range today {
			if contradicted[name] != nil && !slices.Contains(texts, "removed") {
				continue
			}
			if needed[release+" "+name] = true; !slices.Contains(exceptions, release+" "+name) {
				t.Errorf("%s of release %s: %s; keep it as it was, deprecated, beside what replaces it", name, release, texts)
			}
		}
	}
	for _, line := range exceptions {
		release, _, _ := strings.Cut(line, " ")
		if !needed[line] && (!testing.Short() || slices.Contains(releases, release)) {
			t.Errorf("%q needs no exception; remove it from %s", line, exceptionsFile)
		}
	}
}
