package lint

import (
	"go/ast"
	"strings"
)

// fuzzedIndirectly has decoders that no fuzz test calls directly, with the fuzz test of their
// package that reaches them. "": a fuzz test of another package does.
var fuzzedIndirectly = map[string]string{
	"storage.decodeEntryHead":           "FuzzEntry",
	"raftgroup/transport.decodeRefusal": "FuzzHandshake",
	"replica.decode":                    "", // calls shard.DecodeCommand and checks bounds
}

// FuzzTests checks that every decoder has a fuzz test. A decoder is a function whose name begins
// with decode or parse.
func FuzzTests(m *Module) []Finding {
	var found []Finding
	for _, p := range m.Packages {
		tests, named := p.fuzzTests()
		for _, f := range p.Files {
			if f.Test || f.Generated || strings.HasPrefix(p.Path, "test/kit/lint") {
				continue
			}
			for _, d := range f.Syntax.Decls {
				fn, ok := d.(*ast.FuncDecl)
				if !ok || fn.Recv != nil || !isDecoder(fn.Name.Name) || named[fn.Name.Name] {
					continue
				}
				by, exempt := fuzzedIndirectly[p.Path+"."+fn.Name.Name]
				if !exempt || by != "" && !tests[by] {
					found = append(found, m.finding(f, fn, "fuzzed", "no fuzz test of this package calls %s", fn.Name.Name))
				}
			}
		}
	}
	return found
}

func isDecoder(name string) bool {
	name = strings.ToLower(name[:1]) + name[1:]
	return strings.HasPrefix(name, "decode") || strings.HasPrefix(name, "parse")
}

// fuzzTests returns the names of a package's fuzz tests, and all identifiers in them.
func (p *Package) fuzzTests() (tests, named map[string]bool) {
	tests, named = map[string]bool{}, map[string]bool{}
	for _, f := range p.Files {
		if !f.Test {
			continue
		}
		for _, d := range f.Syntax.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !strings.HasPrefix(fn.Name.Name, "Fuzz") {
				continue
			}
			tests[fn.Name.Name] = true
			ast.Inspect(fn, func(n ast.Node) bool {
				if id, ok := n.(*ast.Ident); ok {
					named[id.Name] = true
				}
				return true
			})
		}
	}
	return tests, named
}
