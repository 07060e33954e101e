package lint

import (
	"go/ast"
	"regexp"
	"slices"
)

// lackingComment allows a test to skip itself.
var lackingComment = regexp.MustCompile(`^//lacking: \S`)

// SkippedTests checks that no test skips itself, because a test that does not run proves nothing. If
// the machine may lack what a test needs, a comment `//lacking: what` on the line or on the line
// above says so.
func SkippedTests(m *Module) []Finding {
	var found []Finding
	for _, p := range m.Packages {
		for _, f := range p.Files {
			if !f.Test {
				continue
			}
			excused := m.exemptLines(f, lackingComment)
			ast.Inspect(f.Syntax, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				sel, ok := call.Fun.(*ast.SelectorExpr)
				if ok && slices.Contains([]string{"Skip", "Skipf", "SkipNow"}, sel.Sel.Name) && !excused[m.Fset.Position(call.Pos()).Line] {
					found = append(found, m.finding(f, call, "tests", "a test does not skip itself"))
				}
				return true
			})
		}
	}
	return found
}
