package main

import (
	"fmt"
	"go/constant"
	"go/types"
	"slices"
	"strings"
)

// schemas converts Go types to JSON schemas. Each named struct becomes a component.
type schemas struct {
	*tree
	components object
}

func newSchemas(t *tree) *schemas { return &schemas{t, object{}} }

// lookup resolves a type as it is written in a route's description. A name without a package is looked up in the
// packages apiv1 and api.
func (s *schemas) lookup(name string) types.Type {
	if t := s.spelled[name]; t != nil {
		return t
	}
	for prefix, wrap := range map[string]func(types.Type) types.Type{
		"[]":          func(t types.Type) types.Type { return types.NewSlice(t) },
		"map[string]": func(t types.Type) types.Type { return types.NewMap(types.Typ[types.String], t) },
	} {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			if t := s.lookup(rest); t != nil {
				return wrap(t)
			}
			return nil
		}
	}
	scopes := []*types.Scope{types.Universe, s.pkg("hamgr/apiv1").Scope(), s.pkg("hamgr/api").Scope()}
	if pkg, bare, qualified := strings.Cut(name, "."); qualified {
		name, scopes = bare, nil
		for _, p := range s.packages {
			if p.Name() == pkg {
				scopes = append(scopes, p.Scope())
			}
		}
	}
	for _, scope := range scopes {
		if t, ok := scope.Lookup(name).(*types.TypeName); ok {
			return t.Type()
		}
	}
	return nil
}

// named returns the schema of a type in a route's description.
func (s *schemas) named(name string) (object, error) {
	t := s.lookup(name)
	if t == nil {
		return nil, fmt.Errorf("unknown type %s", name)
	}
	return s.of(t), nil
}

// hasField reports whether the named type is a struct with the given JSON field.
func (s *schemas) hasField(name, field string) bool {
	t := s.lookup(name)
	if t == nil {
		return false
	}
	fields, ok := t.Underlying().(*types.Struct)
	return ok && slices.ContainsFunc(members(fields, "json"), func(m member) bool { return m.name == field })
}

// of follows the rules of encoding/json, which writes null for a nil pointer, slice or map.
func (s *schemas) of(t types.Type) object {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return s.ofNamed(t)
	case *types.Pointer:
		return object{"anyOf": []object{s.of(t.Elem()), {"type": "null"}}}
	case *types.Basic:
		return object{"type": basic(t)}
	case *types.Slice:
		if types.Identical(t.Elem(), types.Typ[types.Byte]) {
			return object{"type": []string{"string", "null"}, "contentEncoding": "base64"}
		}
		return object{"type": []string{"array", "null"}, "items": s.of(t.Elem())}
	case *types.Array:
		return object{"type": "array", "items": s.of(t.Elem())}
	case *types.Map:
		return object{"type": []string{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case *types.Struct:
		properties := object{}
		for _, m := range members(t, "json") {
			properties[m.name] = s.of(m.typ)
		}
		return object{"type": "object", "properties": properties}
	}
	return object{}
}

func (s *schemas) ofNamed(t *types.Named) object {
	switch kind := special(t); {
	case t.String() == "time.Duration":
		return object{"type": "integer", "format": "int64", "description": "Nanoseconds."}
	case kind == "time":
		return object{"type": "string", "format": "date-time"}
	case kind == "string":
		return object{"type": "string"}
	case kind != "":
		return object{}
	}
	if _, ok := t.Underlying().(*types.Struct); !ok {
		schema := s.of(t.Underlying())
		if values := stringConstants(t); len(values) > 0 { // Not an enum, because later versions add values.
			schema["description"] = "Known values: " + strings.Join(values, ", ") + "."
		}
		return schema
	}
	name := t.Obj().Name()
	if pkg := t.Obj().Pkg().Name(); pkg != "apiv1" {
		name = pkg + "." + name
	}
	if _, started := s.components[name]; !started {
		s.components[name] = nil // The type may refer to itself.
		s.components[name] = s.of(t.Underlying())
	}
	return object{"$ref": "#/components/schemas/" + name}
}

// stringConstants returns the sorted values of the non-empty constants of type t.
func stringConstants(t *types.Named) (values []string) {
	if t.Obj().Pkg() == nil {
		return nil
	}
	scope := t.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		c, ok := scope.Lookup(name).(*types.Const)
		if !ok || c.Val().Kind() != constant.String || !types.Identical(c.Type(), t) {
			continue
		}
		if value := constant.StringVal(c.Val()); value != "" {
			values = append(values, value)
		}
	}
	slices.Sort(values)
	return slices.Compact(values)
}
