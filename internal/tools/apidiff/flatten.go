package main

// Package apidiff follows an alias only within one package. If a type has moved and left an alias, it reports every use of the type,
// and none of its lost members. So it gets one package with copies of the names of all packages.

import (
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
)

const (
	module = "github.com/kiloraft/kiloraft/"
	// exported begins the name of a copy, which goes on with its package's path.
	exported = "Ω"
)

// flattener copies types. Those that no importable package names stay as they are, and are compared by their names.
type flattener struct {
	pkg    *types.Package
	copies map[*types.Named]*types.Named
}

func flatten(t tree) *types.Package {
	f := flattener{types.NewPackage("flat", "flat"), map[*types.Named]*types.Named{}}
	var objects []types.Object
	for _, path := range slices.Sorted(maps.Keys(t)) {
		for _, name := range t[path].Scope().Names() {
			objects = append(objects, t[path].Scope().Lookup(name))
		}
	}
	for _, o := range objects {
		named, ok := types.Unalias(o.Type()).(*types.Named)
		if _, isType := o.(*types.TypeName); ok && isType && isOurs(named) && f.copies[named] == nil {
			f.copies[named] = types.NewNamed(types.NewTypeName(token.NoPos, f.pkg, nameOf(named.Obj()), nil), nil, nil)
		}
	}
	for original, named := range f.copies {
		if methods, ok := original.Underlying().(*types.Interface); ok {
			named.SetUnderlying(f.methods(methods, types.NewParam(token.NoPos, f.pkg, "", named)))
			continue
		}
		named.SetUnderlying(f.copy(original.Underlying()))
		for m := range original.Methods() {
			named.AddMethod(types.NewFunc(token.NoPos, f.pkg, m.Name(), f.signature(m.Signature(), f.variable(m.Signature().Recv()))))
		}
	}
	for _, o := range objects {
		if o.Exported() {
			f.pkg.Scope().Insert(f.object(o))
		}
	}
	return f.pkg
}

func isOurs(t *types.Named) bool {
	p := t.Obj().Pkg()
	return p != nil && strings.HasPrefix(p.Path(), module) && t.TypeParams() == nil
}

func nameOf(o types.Object) string {
	name := strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
	if o.Exported() && !private.MatchString(o.Pkg().Path()) {
		return exported + name
	}
	return name
}

func (f flattener) object(o types.Object) types.Object {
	name, t := nameOf(o), f.copy(o.Type())
	switch o := o.(type) {
	case *types.Const:
		return types.NewConst(token.NoPos, f.pkg, name, t, o.Val())
	case *types.Func:
		return types.NewFunc(token.NoPos, f.pkg, name, t.(*types.Signature))
	case *types.TypeName:
		if named, ok := t.(*types.Named); ok && named.Obj().Name() == name {
			return named.Obj()
		}
		return types.NewTypeName(token.NoPos, f.pkg, name, t)
	}
	return types.NewVar(token.NoPos, f.pkg, name, t)
}

func (f flattener) copy(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if named := f.copies[t]; named != nil {
			return named
		}
		return t
	case *types.Pointer:
		return types.NewPointer(f.copy(t.Elem()))
	case *types.Slice:
		return types.NewSlice(f.copy(t.Elem()))
	case *types.Array:
		return types.NewArray(f.copy(t.Elem()), t.Len())
	case *types.Map:
		return types.NewMap(f.copy(t.Key()), f.copy(t.Elem()))
	case *types.Chan:
		return types.NewChan(t.Dir(), f.copy(t.Elem()))
	case *types.Signature:
		return f.signature(t, nil)
	case *types.Struct:
		var fields []*types.Var
		for v := range t.Fields() {
			fields = append(fields, types.NewField(token.NoPos, v.Pkg(), v.Name(), f.copy(v.Type()), v.Embedded()))
		}
		return types.NewStruct(fields, nil)
	case *types.Interface:
		return f.methods(t, nil)
	default:
		return t
	}
}

// methods copies an interface. Messages name a method by its receiver.
func (f flattener) methods(t *types.Interface, receiver *types.Var) *types.Interface {
	var all []*types.Func
	for m := range t.Methods() {
		all = append(all, types.NewFunc(token.NoPos, f.pkg, m.Name(), f.signature(m.Signature(), receiver)))
	}
	return types.NewInterfaceType(all, nil)
}

func (f flattener) signature(s *types.Signature, receiver *types.Var) *types.Signature {
	if s.TypeParams() != nil { // a type parameter belongs to one signature
		return s
	}
	return types.NewSignatureType(receiver, nil, nil, f.tuple(s.Params()), f.tuple(s.Results()), s.Variadic())
}

func (f flattener) tuple(t *types.Tuple) *types.Tuple {
	var all []*types.Var
	for v := range t.Variables() {
		all = append(all, f.variable(v))
	}
	return types.NewTuple(all...)
}

func (f flattener) variable(v *types.Var) *types.Var {
	return types.NewParam(token.NoPos, f.pkg, "", f.copy(v.Type()))
}
