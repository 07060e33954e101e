package lint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// ModulePath is the path of the module that is checked.
const ModulePath = "github.com/kiloraft/kiloraft"

// Module is a parsed and type-checked Go module.
type Module struct {
	Root     string // absolute
	Packages []*Package
	Fset     *token.FileSet
}

// Package is a folder with Go files.
type Package struct {
	Path  string // within the module, with slashes; "" is the module's root
	Name  string
	Files []*File
	// Info has the types of the files that are built on this system, without tests.
	Info *types.Info
}

// File is one Go file.
type File struct {
	Path      string // within the module, with slashes
	Syntax    *ast.File
	Test      bool // its name ends in _test.go
	Built     bool // part of the package on this system: has types
	Generated bool
	Lines     int
}

// Imports returns the import declarations of f.
func (f *File) Imports() []*ast.ImportSpec { return f.Syntax.Imports }

// importPath returns the path that a declaration imports.
func importPath(spec *ast.ImportSpec) string { return strings.Trim(spec.Path.Value, "\"`") }

// Finding is a violation of a rule.
type Finding struct {
	Path string // file or folder, relative to the module's root
	Line int    // 0: the whole file or folder
	Rule string
	Text string // what is wrong and what to do instead
}

func (f Finding) String() string {
	if f.Line == 0 {
		return fmt.Sprintf("%s: %s (%s)", f.Path, f.Text, f.Rule)
	}
	return fmt.Sprintf("%s:%d: %s (%s)", f.Path, f.Line, f.Text, f.Rule)
}

// finding returns a finding at a syntax node of a file.
func (m *Module) finding(f *File, n ast.Node, rule, format string, args ...any) Finding {
	return Finding{Path: f.Path, Line: m.Fset.Position(n.Pos()).Line, Rule: rule, Text: fmt.Sprintf(format, args...)}
}

// listed is a package in the output of `go list -json`.
type listed struct {
	Dir, ImportPath, Name, Export                                string
	DepOnly                                                      bool
	GoFiles, CgoFiles, IgnoredGoFiles, TestGoFiles, XTestGoFiles []string
	Error                                                        *struct{ Err string }
}

// Load parses and type-checks the module at root. The types of imported packages come from the
// build cache.
func Load(root string) (*Module, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	own, exports, err := list(root)
	if err != nil {
		return nil, err
	}
	m := &Module{Root: root, Fset: token.NewFileSet()}
	compiled := importer.ForCompiler(m.Fset, "gc", func(path string) (io.ReadCloser, error) {
		if exports[path] == "" {
			return nil, fmt.Errorf("no export data for %s", path)
		}
		return os.Open(exports[path])
	})
	for _, l := range own {
		p, err := m.load(l, compiled)
		if err != nil {
			return nil, err
		}
		m.Packages = append(m.Packages, p)
	}
	return m, nil
}

// list returns the module's packages, and the files with the compiled types of all imported
// packages.
func list(root string) (own []listed, exports map[string]string, err error) {
	cmd := exec.Command("go", "list", "-e", "-export", "-deps",
		"-json=Dir,ImportPath,Name,Export,DepOnly,GoFiles,CgoFiles,IgnoredGoFiles,TestGoFiles,XTestGoFiles,Error", "./...")
	cmd.Dir = root
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("go list: %w\n%s", err, stderr.String())
	}
	exports = map[string]string{}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var l listed
		if err := d.Decode(&l); errors.Is(err, io.EOF) {
			return own, exports, nil
		} else if err != nil {
			return nil, nil, fmt.Errorf("go list: %w", err)
		}
		exports[l.ImportPath] = l.Export
		if l.DepOnly {
			continue
		}
		if l.Error != nil {
			return nil, nil, fmt.Errorf("%s: %s", l.ImportPath, l.Error.Err)
		}
		own = append(own, l)
	}
}

func (m *Module) load(l listed, imp types.Importer) (*Package, error) {
	p := &Package{Path: strings.TrimPrefix(strings.TrimPrefix(l.ImportPath, ModulePath), "/"), Name: l.Name,
		Info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}}
	var built []*ast.File
	for _, name := range slices.Concat(l.GoFiles, l.CgoFiles, l.IgnoredGoFiles, l.TestGoFiles, l.XTestGoFiles) {
		f, err := m.parse(filepath.Join(l.Dir, name))
		if err != nil {
			return nil, err
		}
		f.Built = slices.Contains(l.GoFiles, name)
		if f.Built {
			built = append(built, f.Syntax)
		}
		p.Files = append(p.Files, f)
	}
	conf := types.Config{Importer: imp}
	if _, err := conf.Check(l.ImportPath, m.Fset, built, p.Info); err != nil {
		return nil, fmt.Errorf("%s does not compile: %w", l.ImportPath, err)
	}
	return p, nil
}

func (m *Module) parse(path string) (*File, error) {
	src, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	syntax, err := parser.ParseFile(m.Fset, path, src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	rel, err := filepath.Rel(m.Root, path)
	if err != nil {
		return nil, err
	}
	return &File{Path: filepath.ToSlash(rel), Syntax: syntax, Test: strings.HasSuffix(path, "_test.go"),
		Generated: ast.IsGenerated(syntax), Lines: bytes.Count(src, []byte("\n"))}, nil
}
