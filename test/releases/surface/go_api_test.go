package surface

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"iter"
	"os"
	"strings"
)

// goAPI prints packages as `go doc -all` does, without comments and names of parameters, and with aliases resolved. So a field that
// is renamed behind an alias shows, and a type that has only got a second name does not.
type goAPI struct {
	*tree
	clientNames map[*types.TypeName]string // of the types of package router for which package client has an alias
}

func (t *tree) addGoAPI() {
	exports := map[string]string{}
	list := t.run("go", "list", "-trimpath", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}",
		"./client", "./server/embedded")
	for line := range strings.Lines(list) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	load := func(path string) *types.Package {
		p, err := packages.Import(module + "/" + path)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	g, client := goAPI{t, map[*types.TypeName]string{}}, load("client")
	for _, name := range client.Scope().Names() {
		if o, ok := client.Scope().Lookup(name).(*types.TypeName); ok && o.IsAlias() {
			if named, ok := types.Unalias(o.Type()).(*types.Named); ok && named.Obj().Pkg().Name() == "router" {
				g.clientNames[named.Obj()] = name
			}
		}
	}
	g.addPackage(client)
	g.addPackage(load("server/embedded"))
}

func (g goAPI) addPackage(p *types.Package) {
	for _, name := range p.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		at := "go " + p.Name() + "." + name
		switch o := p.Scope().Lookup(name).(type) {
		case *types.Const:
			g.add(at, "const", o.Val())
		case *types.Var:
			g.add(at, "var", g.text(o.Type()))
		case *types.Func:
			g.add(at, g.text(o.Type()))
		case *types.TypeName:
			g.addType(at, o.Type())
		}
	}
}

func (g goAPI) addType(at string, t types.Type) {
	g.add(at, "type")
	if s, ok := t.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			if f.Exported() {
				g.add(at+"."+f.Name(), "field", g.text(f.Type()))
			}
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for m := range types.NewMethodSet(t).Methods() {
		if m.Obj().Exported() {
			g.add(at+"."+m.Obj().Name(), g.text(m.Type()))
		}
	}
}

func (g goAPI) text(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return "*" + g.text(t.Elem())
	case *types.Slice:
		return "[]" + g.text(t.Elem())
	case *types.Map:
		return "map[" + g.text(t.Key()) + "]" + g.text(t.Elem())
	case *types.Signature:
		s := "func(" + g.list(typesOf(t.Params()))
		if t.Variadic() {
			s += "..."
		}
		if s += ")"; t.Results().Len() > 0 {
			s += " (" + g.list(typesOf(t.Results())) + ")"
		}
		return s
	case *types.Named:
		s := t.Obj().Name()
		if name, ok := g.clientNames[t.Obj()]; ok {
			s = name
		} else if p := t.Obj().Pkg(); p != nil && p.Name() != "client" {
			s = p.Name() + "." + s
		}
		if t.TypeArgs().Len() > 0 {
			s += "[" + g.list(t.TypeArgs().Types()) + "]"
		}
		return s
	default:
		return types.TypeString(t, (*types.Package).Name)
	}
}

func (g goAPI) list(all iter.Seq[types.Type]) string {
	var texts []string
	for t := range all {
		texts = append(texts, g.text(t))
	}
	return strings.Join(texts, ", ")
}

func typesOf(tuple *types.Tuple) iter.Seq[types.Type] {
	return func(yield func(types.Type) bool) {
		for v := range tuple.Variables() {
			if !yield(v.Type()) {
				return
			}
		}
	}
}
