package surface

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

var record = flag.String("record", "", "record the surface of the last release, whose source is in `DIR`")

const root = "../../.."

func TestSurface(t *testing.T) {
	cputest.Long(t)
	file := filepath.Join("testdata", history.Releases[len(history.Releases)-1]+".txt")
	if *record != "" {
		if err := os.WriteFile(file, []byte(strings.Join(surfaceOf(t, *record), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	release := strings.Split(strings.TrimSpace(read(t, file)), "\n")
	for _, line := range unnamedBreaks(release, surfaceOf(t, root), read(t, filepath.Join(root, "CHANGELOG.md"))) {
		t.Errorf("%q is gone or has changed; keep it, or name `%s` in CHANGELOG.md, with the upgrade step",
			line, nameIn(line))
	}
}

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// unnamedBreaks returns the lines of a release that today's surface lacks, and that the newest section of the
// changelog does not name.
func unnamedBreaks(release, today []string, changelog string) []string {
	_, newest, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ = strings.Cut(newest, "\n## ")
	return slices.DeleteFunc(slices.Clone(release), func(line string) bool {
		if owner := typeOf(line); slices.Contains(release, owner) && !slices.Contains(today, owner) {
			return true // a removed type stands for its fields and methods
		}
		return slices.Contains(today, line) || strings.Contains(newest, "`"+nameIn(line)+"`")
	})
}

// typeOf returns the line of the Go type to which the line of a field or method belongs, or "".
func typeOf(line string) string {
	path := strings.Split(nameIn(line), ".")
	if !strings.HasPrefix(line, "go ") || len(path) != 3 {
		return ""
	}
	return "go " + path[0] + "." + path[1] + " type"
}

// nameIn returns the name by which the changelog must mention a line.
func nameIn(line string) string {
	kind, rest, _ := strings.Cut(line, " ")
	if kind == "command" || kind == "flag" || kind == "http" {
		return rest
	}
	name, _, _ := strings.Cut(rest, " ")
	return name
}

func TestABreakMustBeInTheChangelog(t *testing.T) {
	const field, join = "json lost", "flag start --join"
	release := []string{join, "json kept", field}
	for _, test := range []struct {
		today     []string
		changelog string
		want      []string
	}{
		{append(release, "json new"), "", nil},
		{[]string{"json kept"}, "\n## 2\nNothing is lost.", []string{join, field}},
		{[]string{"json kept"}, "\n## 2\n`lost` and `start --join` are gone.", nil},
		{[]string{"json kept"}, "\n## 2\n`lost` is gone.\n## 1\n`start --join` is new.", []string{join}},
	} {
		if got := unnamedBreaks(release, test.today, test.changelog); !slices.Equal(got, test.want) {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

func TestARemovedTypeStandsForItsMembers(t *testing.T) {
	const typ, field, changelog = "go client.T type", "go client.T.F field int", "\n## 2\n`client.T` has changed."
	for _, test := range []struct {
		today     []string
		changelog string
		want      []string
	}{
		{nil, changelog, nil},
		{nil, "", []string{typ}},
		{[]string{typ}, changelog, []string{field}},
	} {
		if got := unnamedBreaks([]string{typ, field}, test.today, test.changelog); !slices.Equal(got, test.want) {
			t.Errorf("%+v: %q", test, got)
		}
	}
}
