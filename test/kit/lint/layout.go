package lint

import (
	"path"
	"slices"
	"strings"
)

// LinesMax bounds the lines of a file that is not generated.
const LinesMax = 900

// Layout checks that every package has a doc.go with a package comment, and that no file has more
// than linesMax lines.
func Layout(m *Module, linesMax int) []Finding {
	var found []Finding
	for _, p := range m.Packages {
		if f := checkDoc(p); f != nil {
			found = append(found, *f)
		}
		for _, f := range p.Files {
			if f.Lines > linesMax && !f.Generated {
				found = append(found, Finding{Path: f.Path, Rule: "layout", Text: "this file is too long: split it"})
			}
		}
	}
	return found
}

// checkDoc checks a package's doc.go. Packages of only generated files or tests need none.
func checkDoc(p *Package) *Finding {
	if !slices.ContainsFunc(p.Files, func(f *File) bool { return !f.Test && !f.Generated }) {
		return nil
	}
	for _, f := range p.Files {
		if path.Base(f.Path) != "doc.go" {
			continue
		}
		want := "Package " + p.Name + " "
		if p.Name == "main" {
			want = "Command "
		}
		if f.Syntax.Doc == nil || !strings.HasPrefix(f.Syntax.Doc.Text(), want) {
			return &Finding{Path: f.Path, Rule: "layout", Text: "the package comment must begin with \"" + want + "\""}
		}
		return nil
	}
	return &Finding{Path: p.Path, Rule: "layout", Text: "this package has no doc.go"}
}
