package require

import (
	"fmt"
	"reflect"
	"slices"
)

// Fields panics if a field of the struct config is a nil function, pointer or interface, unless optional names it.
// It uses reflection, so it is for constructors that run once for each node.
func Fields(config any, optional ...string) {
	v := reflect.ValueOf(config)
	for field, value := range v.Fields() {
		switch field.Type.Kind() {
		case reflect.Func, reflect.Pointer, reflect.Interface:
			if value.IsNil() && !slices.Contains(optional, field.Name) {
				panic(fmt.Sprintf("%v.%s is required", v.Type(), field.Name))
			}
		}
	}
}
