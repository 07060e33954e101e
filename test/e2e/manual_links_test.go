package e2e

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const moduleRoot = "../.."

// page is a Markdown file of the manual. Its path is relative to the module's root.
type page struct{ path, text string }

var (
	codeBlock = regexp.MustCompile("(?ms)(?:^ *<!-- Needs ([^\n]*)\\. -->\n)?^ *```(\\w*)\n(.*?)^ *```$")
	link      = regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`) // a URL has a colon
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInSlug = regexp.MustCompile(`[^\w -]`)
	// sourceName matches `folder/package`, `file.go`, `folder/file.go` and `folder/file.go`: `Type.function`.
	sourceName = regexp.MustCompile("`([\\w/]+\\.go|\\w+/[\\w/]+)`(?:: `(?:\\w+\\.)?(\\w+)`)?")
)

// modulePaths returns the paths of the module's files and folders.
func modulePaths(t *testing.T) (paths []string) {
	err := fs.WalkDir(os.DirFS(moduleRoot), ".", func(name string, entry fs.DirEntry, err error) error {
		// In a worktree .git is a file, for which SkipDir would skip the rest of the module.
		if err == nil && entry.IsDir() && (name == ".git" || name == "bin") {
			return fs.SkipDir
		}
		paths = append(paths, name)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func readPages(t *testing.T) (pages []page) {
	for _, name := range modulePaths(t) {
		if path.Ext(name) == ".md" && (path.Dir(name) == "." || strings.HasPrefix(name, "docs/")) {
			pages = append(pages, page{name, readFile(t, path.Join(moduleRoot, name))})
		}
	}
	return pages
}

// readAllPages also returns the pages that lie beside the tests. TestManual does not run their commands.
func readAllPages(t *testing.T) []page {
	pages := readPages(t)
	for _, name := range modulePaths(t) {
		if strings.HasPrefix(name, "test/") && path.Ext(name) == ".md" {
			pages = append(pages, page{name, readFile(t, path.Join(moduleRoot, name))})
		}
	}
	return pages
}

// hasAnchor reports whether a page has a heading to which GitHub gives that anchor.
func hasAnchor(text, anchor string) bool {
	return slices.ContainsFunc(heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1), func(m []string) bool {
		return strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor
	})
}

// TestManualLinks checks that relative links lead somewhere, and that the index leads to every page.
func TestManualLinks(t *testing.T) {
	paths, index := modulePaths(t), readFile(t, path.Join(moduleRoot, "docs/README.md"))
	for _, p := range readAllPages(t) {
		if path.Base(p.path) != "README.md" && !strings.Contains(index, strings.TrimPrefix(p.path, "docs/")+")") {
			t.Errorf("docs/README.md lacks %s", p.path)
		}
		for _, m := range link.FindAllStringSubmatch(codeBlock.ReplaceAllString(p.text, ""), -1) {
			target, anchor := p.path, m[2]
			if m[1] != "" {
				target = path.Join(path.Dir(p.path), m[1])
			}
			if !slices.Contains(paths, target) || anchor != "" && !hasAnchor(readFile(t, path.Join(moduleRoot, target)), anchor) {
				t.Errorf("%s: %s leads nowhere", p.path, m[0][1:])
			}
		}
	}
}

// TestManualSourceNames checks that the packages, Go files and functions that pages name exist.
func TestManualSourceNames(t *testing.T) {
	paths := modulePaths(t)
	for _, p := range readAllPages(t) {
		for _, m := range sourceName.FindAllStringSubmatch(p.text, -1) {
			name, function := m[1], m[2]
			if path.Ext(name) != ".go" {
				if top, _, _ := strings.Cut(name, "/"); slices.Contains(paths, top) && !slices.Contains(paths, name) {
					t.Errorf("%s: the folder %s does not exist", p.path, name)
				}
				continue
			}
			declares := regexp.MustCompile(`(?m)^(func|type) (\(.*?\) )?` + function + `\b`)
			if !slices.ContainsFunc(paths, func(file string) bool {
				return (file == name || path.Base(file) == name) && (function == "" || declares.MatchString(readFile(t, path.Join(moduleRoot, file))))
			}) {
				t.Errorf("%s: %s does not exist", p.path, m[0])
			}
		}
	}
}

// quotedExample matches a block of Go below "<!-- From FILE. -->".
var quotedExample = regexp.MustCompile("(?ms)^<!-- From (\\S+)\\. -->\n```go\n(.*?)^```$")

// TestManualGoExamples checks that a page quotes an example as its file has it. The tests of its package run the example.
func TestManualGoExamples(t *testing.T) {
	found := 0
	for _, p := range readPages(t) {
		for _, m := range quotedExample.FindAllStringSubmatch(p.text, -1) {
			found++
			file, code := m[1], m[2]
			source := readFile(t, path.Join(moduleRoot, file))
			if !strings.Contains(source, code) && !strings.Contains(strings.ReplaceAll(source, "\n\t", "\n"), code) {
				t.Errorf("%s: %s lacks this code:\n%s", p.path, file, code)
			}
		}
	}
	if found == 0 {
		t.Error("no example was found")
	}
}
