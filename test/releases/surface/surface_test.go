package surface

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
)

var (
	record = flag.String("record", "", "write the surface to testdata/releases/`NAME`.txt")
	source = flag.String("source", root, "with -record: `DIR` of the source tree")
)

const (
	root           = "../../.."
	exceptionsFile = "testdata/exceptions.txt"
	pageFile       = "docs/using/deprecations.md"
)

func TestSurface(t *testing.T) {
	cputest.Long(t)
	if *record != "" {
		text := strings.Join(surfaceOf(t, *source), "\n") + "\n"
		if err := os.WriteFile(filepath.Join("testdata/releases", *record+".txt"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	files, err := filepath.Glob("testdata/releases/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no releases in testdata: %v", err)
	}
	releases := map[string][]string{}
	for _, file := range files {
		releases[strings.TrimSuffix(filepath.Base(file), ".txt")] = strings.Split(strings.TrimSpace(read(t, file)), "\n")
	}
	for _, problem := range compare(surfaceOf(t, root), releases, read(t, exceptionsFile), read(t, filepath.Join(root, pageFile))) {
		t.Error(problem)
	}
}

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// compare returns what breaks the promise. exceptions has paragraphs: comments that give a reason, then the lines that it is for.
func compare(today []string, releases map[string][]string, exceptions, page string) (problems []string) {
	report := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	offeredBy := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(releases)) {
		for _, line := range releases[name] {
			offeredBy[line] = append(offeredBy[line], name)
		}
	}
	excepted := map[string]bool{}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(exceptions), "\n\n") {
		for line := range strings.Lines(paragraph) {
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") {
				continue
			}
			excepted[line] = true
			switch {
			case !strings.HasPrefix(paragraph, "# "):
				report("the exception %q has no reason; begin its paragraph in %s with a comment", line, exceptionsFile)
			case offeredBy[line] == nil:
				report("no release has offered %q; remove it from %s", line, exceptionsFile)
			case slices.Contains(today, line):
				report("%q is not gone; remove it from %s and from %s", line, exceptionsFile, pageFile)
			case !strings.Contains(page, "`"+nameIn(line)+"`"):
				report("%s does not name `%s`; say there what to do instead", pageFile, nameIn(line))
			}
		}
	}
	for _, line := range slices.Sorted(maps.Keys(offeredBy)) {
		if !excepted[line] && !slices.Contains(today, line) {
			report("%q of release %s is gone or has changed; programs rely on it, so keep it, deprecated, beside what replaces it",
				line, strings.Join(offeredBy[line], " and "))
		}
	}
	return problems
}

// nameIn returns the name by which the page must mention a line.
func nameIn(line string) string {
	kind, rest, _ := strings.Cut(line, " ")
	if kind == "command" || kind == "flag" || kind == "http" {
		return rest
	}
	name, _, _ := strings.Cut(rest, " ")
	for _, prefix := range []string{"kiloraft.v1.", module + "/", "raw:"} {
		name = strings.TrimPrefix(name, prefix)
	}
	return name
}

func TestCompareFindsEachBreach(t *testing.T) {
	releases := map[string][]string{"one": {"json kept", "json lost"}, "two": {"flag start --join", "json kept"}}
	const today, exceptions, page = "flag start --join,json kept,json new", "# Why.\njson lost\n", "Of `lost` and `kept`."
	for _, test := range []struct{ today, exceptions, page, want string }{
		{today, exceptions, page, ""},
		{"json kept", exceptions, page, `"flag start --join" of release two is gone`},
		{"flag start --join", exceptions, page, `"json kept" of release one and two is gone`},
		{today, "", page, `"json lost" of release one is gone`},
		{today, "json lost\n", page, "has no reason"},
		{today, exceptions + "json kept\n", page, `"json kept" is not gone`},
		{today, exceptions + "\n# Why.\njson never\n", page, `no release has offered "json never"`},
		{today, exceptions, "Nothing is lost.", "does not name `lost`"},
	} {
		problems := compare(strings.Split(test.today, ","), releases, test.exceptions, test.page)
		if len(problems) != min(len(test.want), 1) || !strings.Contains(strings.Join(problems, ""), test.want) {
			t.Errorf("%+v: %q", test, problems)
		}
	}
}
