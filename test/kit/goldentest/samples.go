package goldentest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// folder has the golden files of the package under test.
const folder = "testdata"

// advice ends every failure that a changed format causes.
const advice = `A format of a released cluster version never changes: keep it, and put the change under the open version. ` +
	`See "How to change a format" in docs/internals/formats.md.`

// Samples collects named encodings, and compares them with one golden file.
type Samples struct {
	t      testing.TB
	name   string
	update bool
	text   strings.Builder
}

// NewSamples returns the samples of the file testdata/<name>.golden. name begins with the cluster version,
// like "v1_", except for some files of version 1. With update, Check writes the file.
func NewSamples(t testing.TB, name string, update bool) *Samples {
	return &Samples{t: t, name: name, update: update}
}

// Bytes adds an encoding, and returns it.
func (s *Samples) Bytes(name string, b []byte) []byte {
	fmt.Fprintf(&s.text, "%s\n", name)
	for line := range slices.Chunk(b, 32) {
		fmt.Fprintf(&s.text, "  %x\n", line)
	}
	return b
}

// Text adds a value of one line.
func (s *Samples) Text(name, format string, args ...any) {
	fmt.Fprintf(&s.text, "%s\n  %s\n", name, fmt.Sprintf(format, args...))
}

// Check fails the test if the samples differ from the file.
func (s *Samples) Check() {
	s.t.Helper()
	CheckFile(s.t, s.name, s.text.String(), s.update)
}

// CheckFile fails the test if got differs from the file testdata/<name>.golden. With update, it writes the
// file. It is for files with a layout of their own; new formats use Samples.
func CheckFile(t testing.TB, name, got string, update bool) {
	t.Helper()
	path := filepath.Join(folder, name+suffix)
	if update {
		writeFile(t, path, got)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Errorf("%v; -update writes a new golden file", err)
		return
	}
	if got != string(want) {
		t.Errorf("%s: %s\n%s", path, firstDifference(got, string(want)), advice)
	}
}

// firstDifference describes the first line in which two different texts of samples differ.
func firstDifference(got, want string) string {
	const end = "(the end)"
	gotLines, wantLines := strings.Split(got+end, "\n"), strings.Split(want+end, "\n")
	i, sample := 0, ""
	for ; i < min(len(gotLines), len(wantLines))-1 && gotLines[i] == wantLines[i]; i++ {
		if !strings.HasPrefix(gotLines[i], " ") {
			sample = gotLines[i]
		}
	}
	return fmt.Sprintf("line %d, in or after the sample %q, is now\n%s\nand was\n%s", i+1, sample, gotLines[i], wantLines[i])
}

func writeFile(t testing.TB, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
