package lint

import (
	"go/ast"
	"go/types"
	"regexp"
)

// orderFreeComment allows a loop whose order does not matter.
var orderFreeComment = regexp.MustCompile(`^//order-free: \S`)

// unorderedFunctions visit a map in random order.
var unorderedFunctions = map[string]bool{
	"maps.Keys": true, "maps.Values": true, "maps.All": true, "(*sync.Map).Range": true,
}

// sortingFunctions sort their argument.
var sortingFunctions = map[string]bool{
	"slices.Sorted": true, "slices.SortedFunc": true, "slices.SortedStableFunc": true,
}

// MapOrder checks that no loop that runs in the simulation follows the random order of a map,
// because one seed must always give the same run. Sort the keys first. If the order does not
// matter, a comment `//order-free: reason` on the line or on the line above says why.
func MapOrder(m *Module) []Finding {
	var found []Finding
	check := func(p *Package, f *File) {
		if _, exempt := Adapters[f.Path]; f.Built && !exempt {
			found = append(found, m.order(p, f)...)
		}
	}
	m.eachStepFile(check)
	for _, p := range m.Packages {
		if p.Path == "test/sim" {
			for _, f := range p.Files {
				check(p, f)
			}
		}
	}
	return found
}

func (m *Module) order(p *Package, f *File) []Finding {
	excused := m.exemptLines(f, orderFreeComment)
	sorted := map[ast.Node]bool{} // calls whose result is sorted at once
	var found []Finding
	report := func(n ast.Node) {
		if line := m.Fset.Position(n.Pos()).Line; !excused[line] {
			found = append(found, m.finding(f, n, "order",
				"this follows a map's random order: sort the keys, or say in a comment //order-free: reason why the order does not matter"))
		}
	}
	ast.Inspect(f.Syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.RangeStmt:
			if t := p.Info.Types[n.X].Type; t != nil && isMap(t) {
				report(n)
			}
		case *ast.CallExpr:
			name := calledName(p.Info, n)
			if sortingFunctions[name] {
				for _, arg := range n.Args {
					sorted[arg] = true
				}
			}
			if unorderedFunctions[name] && !sorted[n] {
				report(n)
			}
		}
		return true
	})
	return found
}

// exemptLines returns the lines of matching comments and the lines after them.
func (m *Module) exemptLines(f *File, excuse *regexp.Regexp) map[int]bool {
	lines := map[int]bool{}
	for _, group := range f.Syntax.Comments {
		for _, c := range group.List {
			if excuse.MatchString(c.Text) {
				line := m.Fset.Position(c.Pos()).Line
				lines[line], lines[line+1] = true, true
			}
		}
	}
	return lines
}

// isMap reports whether t is a map, or a type parameter that allows one.
func isMap(t types.Type) bool {
	if p, ok := types.Unalias(t).(*types.TypeParam); ok {
		t = p.Constraint()
	}
	switch u := t.Underlying().(type) {
	case *types.Map:
		return true
	case *types.Interface:
		for i := range u.NumEmbeddeds() {
			if union, ok := u.EmbeddedType(i).(*types.Union); ok {
				for j := range union.Len() {
					if isMap(union.Term(j).Type()) {
						return true
					}
				}
			} else if isMap(u.EmbeddedType(i)) {
				return true
			}
		}
	}
	return false
}

// calledName returns the full name of the called function, or "".
func calledName(info *types.Info, call *ast.CallExpr) string {
	fun := ast.Unparen(call.Fun)
	switch index := fun.(type) { // explicit type arguments
	case *ast.IndexExpr:
		fun = index.X
	case *ast.IndexListExpr:
		fun = index.X
	}
	switch fun := fun.(type) {
	case *ast.Ident:
		return functionName(info, fun)
	case *ast.SelectorExpr:
		return functionName(info, fun.Sel)
	}
	return ""
}
