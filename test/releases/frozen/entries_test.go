//go:build releases

package frozen

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

func TestReleasedEntriesNeverChange(t *testing.T) {
	r := openRepository(t)
	released := map[clusterversion.Version]bool{}
	for _, file := range r.released("**/clusterversion/versions.go") {
		for _, entry := range entriesOf(t, file, r.read(file)) {
			released[entry.Version] = true
			if today, _ := clusterversion.Lookup(entry.Version); !reflect.DeepEqual(today, entry) {
				t.Errorf("release %s has the entry\n%+v\nand clusterversion.All has\n%+v\n"+
					"Restore it, and put the change under the open cluster version.", file.commit, entry, today)
			}
		}
	}
	for _, entry := range clusterversion.All {
		if !released[entry.Version] && entry.Version != clusterversion.Newest {
			t.Errorf("no release has cluster version %d, and it is not the newest; "+
				"one version takes all new formats until the next release", entry.Version)
		}
	}
}

// entriesOf returns the value of All in the source of a versions.go. It must be a literal with constants of that file.
func entriesOf(t *testing.T, file committedFile, source string) (entries []clusterversion.Entry) {
	fset := token.NewFileSet()
	syntax, err := parser.ParseFile(fset, file.commit+":"+file.path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	// The other files of the package are missing, so errors are expected. The checker goes on after each.
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	_, _ = (&types.Config{IgnoreFuncBodies: true, Error: func(error) {}}).Check("", fset, []*ast.File{syntax}, info)
	for _, variable := range info.InitOrder {
		if variable.Lhs[0].Name() == "All" {
			if err := assign(reflect.ValueOf(&entries).Elem(), variable.Rhs, info); err != nil {
				t.Fatalf("%s of commit %s: %v", file.path, file.commit, err)
			}
		}
	}
	if len(entries) == 0 {
		t.Fatalf("%s of commit %s has no entries in a variable All", file.path, file.commit)
	}
	return entries
}

// assign sets target to the value of a literal. Fields that the literal lacks stay zero.
func assign(target reflect.Value, literal ast.Expr, info *types.Info) error {
	value := info.Types[literal].Value
	composite, isComposite := literal.(*ast.CompositeLit)
	switch {
	case value != nil && target.Kind() == reflect.String:
		target.SetString(constant.StringVal(value))
	case value != nil && target.CanUint():
		n, _ := constant.Uint64Val(value)
		target.SetUint(n)
	case isComposite && target.Kind() == reflect.Slice:
		target.Set(reflect.MakeSlice(target.Type(), len(composite.Elts), len(composite.Elts)))
		for i, element := range composite.Elts {
			if err := assign(target.Index(i), element, info); err != nil {
				return err
			}
		}
	case isComposite && target.Kind() == reflect.Struct:
		for _, element := range composite.Elts {
			field, ok := element.(*ast.KeyValueExpr)
			if !ok {
				return fmt.Errorf("the field %s has no name", types.ExprString(element))
			}
			if err := assign(target.FieldByName(types.ExprString(field.Key)), field.Value, info); err != nil {
				return err
			}
		}
	default:
		return fmt.Errorf("%s is no constant of a field that Entry has today", types.ExprString(literal))
	}
	return nil
}
