package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// plantedByTests matches the files that plant bugs from outside, without an edit.
var plantedByTests = []string{"test/sim/*.go", "raftgroup/*_test.go"}

func TestEveryBugIsPlanted(t *testing.T) {
	module := os.DirFS("../../../..")
	read := func(name string) string {
		content, err := fs.ReadFile(module, name)
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	sources, err := plantAll(module)
	if err != nil {
		t.Fatal(err)
	}
	for name, source := range sources {
		if _, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution); err != nil {
			t.Errorf("with its edits: %v", err)
		}
	}
	for _, pattern := range plantedByTests {
		names, _ := fs.Glob(module, pattern)
		for _, name := range names {
			sources[name] = read(name)
		}
	}
	planted, use := map[string]bool{}, regexp.MustCompile(`planted\.(?:On|FirstList)\(planted\.(\w+)`)
	for _, source := range sources {
		for _, match := range use.FindAllStringSubmatch(source, -1) {
			planted[match[1]] = true
		}
	}
	for _, match := range regexp.MustCompile(`(\w+) +Bug = `).FindAllStringSubmatch(read("test/kit/planted/names.go"), -1) {
		if !planted[match[1]] {
			t.Errorf("no edit plants %s", match[1])
		}
		delete(planted, match[1])
	}
	for name := range planted {
		t.Errorf("%s is planted, but names.go lacks it", name)
	}
}

func TestEdits(t *testing.T) {
	const source = "package p\nfunc f() {\n\ta()\n\tb()\n\ta()\n}\n"
	for _, c := range []struct{ name, edits, want string }{
		{"context", "@@ p.go\n  b()\n- a()\n+ c()\n", "import " + plantedImport + "\nfunc f() {\n\ta()\n b()\n c()\n}\n"},
		{"imports once", "@@ p.go\n+ import \"os\"\n  b()\n\n@@ p.go\n+ import \"os\"\n  }\n",
			"package p\nimport \"os\"\nimport " + plantedImport + "\nfunc"},
		{"ambiguous", "@@ p.go\n- a()\n", "p.txt:1: the old text occurs 2 times"},
		{"outdated", "@@ p.go\n  b()\n@@ p.go\n- c()\n", "p.txt:3: the old text occurs 0 times"},
		{"moved", "@@ q.go\n- a()\n", "p.txt:1: open q.go"},
		{"no sign", "@@ p.go\nb()\n", "p.txt:2: an edit begins"},
	} {
		sources, err := plantAll(fstest.MapFS{"p.go": {Data: []byte(source)}, "test/kit/planted/bugs/p.txt": {Data: []byte(c.edits)}})
		got := sources["p.go"]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q in it", c.name, got, c.want)
		}
	}
}
