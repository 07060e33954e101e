package goldentest

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
)

// Constants adds a line "<what> <value>" for each constant of a family in the package under test. It is for
// kinds that no decoder refuses, such as those of the records in a store.
//
// name is a type or a constant. The family of a type are all its constants. The family of a constant are those in
// the same declaration.
func (l *List) Constants(what, name string) {
	l.t.Helper()
	files, pkg := l.loadPackage()
	member := pkg.Scope().Lookup(name)
	_, isType := member.(*types.TypeName)
	found := 0
	for _, file := range files {
		for _, declaration := range file.Decls {
			declaresMember := member != nil && declaration.Pos() <= member.Pos() && member.Pos() < declaration.End()
			for _, c := range constantsOf(declaration, pkg) {
				if inFamily := isType && c.Type() == member.Type() || !isType && declaresMember; !inFamily {
					continue
				}
				if c.Val().Kind() == constant.Unknown {
					l.t.Fatalf("%s: the value of %s depends on another package", what, c.Name())
				}
				l.Add("%s %s", what, c.Val().ExactString())
				found++
			}
		}
	}
	if found == 0 {
		l.t.Fatalf("%s: this package has no constant or type with constants named %s", what, name)
	}
}

func constantsOf(declaration ast.Decl, pkg *types.Package) (constants []*types.Const) {
	d, ok := declaration.(*ast.GenDecl)
	if !ok || d.Tok != token.CONST {
		return nil
	}
	for _, spec := range d.Specs {
		for _, name := range spec.(*ast.ValueSpec).Names {
			if c, ok := pkg.Scope().Lookup(name.Name).(*types.Const); ok {
				constants = append(constants, c)
			}
		}
	}
	return constants
}

// loadPackage reads the declarations of the package in the working directory, without its tests and imports.
func (l *List) loadPackage() (files []*ast.File, pkg *types.Package) {
	l.t.Helper()
	paths, _ := filepath.Glob("*.go") // the pattern is valid
	fset := token.NewFileSet()
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			l.t.Fatal(err)
		}
		files = append(files, file)
	}
	// Every use of an import is an error here, and the checker goes on after each.
	pkg, _ = (&types.Config{IgnoreFuncBodies: true, Error: func(error) {}}).Check("", fset, files, nil)
	return files, pkg
}
