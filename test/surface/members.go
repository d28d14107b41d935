package main

import (
	"cmp"
	"go/types"
	"reflect"
	"strings"
)

type member struct {
	name     string
	typ      types.Type
	optional bool
}

// members returns the fields of a struct as encoding/json and yaml.v3 see them. They include the fields of embedded
// structs, unless an outer field has the same name.
func members(s *types.Struct, kind string) (list []member) {
	seen := map[string]bool{}
	for level := []*types.Struct{s}; len(level) > 0; {
		var below []*types.Struct
		for _, s := range level {
			for i := range s.NumFields() {
				f := s.Field(i)
				name, options, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get(kind), ",")
				if f.Embedded() && (name == "" || strings.Contains(options, "inline")) {
					t := types.Unalias(f.Type())
					if p, ok := t.(*types.Pointer); ok {
						t = p.Elem()
					}
					if inner, ok := t.Underlying().(*types.Struct); ok {
						below = append(below, inner)
						continue
					}
				}
				name = cmp.Or(name, f.Name())
				if name == "-" || !f.Exported() || seen[name] {
					continue
				}
				seen[name] = true
				list = append(list, member{name, f.Type(), strings.Contains(options, "omit")})
			}
		}
		level = below
	}
	return list
}
