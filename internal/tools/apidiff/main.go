// Command apidiff prints the incompatible changes between source trees of this module, for all importable packages.
//
//	apidiff OLD NEW [OLD NEW ...]
//
// Each line has the number of the pair from 0, a space, and a message of golang.org/x/exp/apidiff, such as
// "storage.Engine.Close: removed". test/releases/goapi decides which changes are allowed.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// private matches the packages that other modules cannot import, and the tests, which promise nothing.
var private = regexp.MustCompile(`/(internal|test)(/|$)`)

// tree has the importable packages of a source tree, by their paths in the module.
type tree map[string]*types.Package

func main() {
	log.SetFlags(0)
	dirs := os.Args[1:]
	if len(dirs) == 0 || len(dirs)%2 != 0 {
		log.Fatal("usage: apidiff OLD NEW [OLD NEW ...]")
	}
	trees := map[string]tree{}
	for _, dir := range dirs {
		if trees[dir] == nil {
			trees[dir] = load(dir)
		}
	}
	for i := 0; i < len(dirs); i += 2 {
		for _, message := range compare(trees[dirs[i]], trees[dirs[i+1]]) {
			fmt.Println(i/2, message)
		}
	}
}

func compare(before, after tree) (messages []string) {
	before = maps.Clone(before)
	for path := range before {
		if after[path] == nil {
			messages = append(messages, "package "+path+": removed")
			delete(before, path)
		}
	}
	plain := strings.NewReplacer(exported, "", "(*", "", ").", ".")
	for _, change := range apidiff.Changes(flatten(before), flatten(after)).Changes {
		if !change.Compatible {
			name, text, _ := strings.Cut(change.Message, ": ")
			messages = append(messages, plain.Replace(name)+": "+strings.ReplaceAll(text, exported, ""))
		}
	}
	slices.Sort(messages)
	return slices.Compact(messages)
}

// load reads the compiler's export data, so it takes a moment if the tree was built before.
func load(dir string) tree {
	var paths []string
	for path := range strings.FieldsSeq(list(dir, "-f", `{{if and (ne .Name "main") .GoFiles}}{{.ImportPath}}{{end}}`, "./...")) {
		if !private.MatchString(path) {
			paths = append(paths, path)
		}
	}
	files := map[string]string{}
	for line := range strings.Lines(list(dir, append([]string{"-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	t := tree{}
	for _, path := range paths {
		p, err := packages.Import(path)
		if err != nil {
			log.Fatal(err)
		}
		t[strings.TrimPrefix(path, module)] = p
	}
	return t
}

func list(dir string, args ...string) string {
	cmd := exec.Command("go", append([]string{"list", "-trimpath", "-buildvcs=false"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		log.Fatalf("go list in %s: %v", dir, err)
	}
	return string(out)
}
