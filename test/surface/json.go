package main

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// json lists each value in the JSON of a type, with its path and type. "optional" says that it may be missing.
func (l *list) json(what, path string, t types.Type) { l.walkJSON(what, path, "", t, nil) }

func (l *list) walkJSON(what, path, note string, t types.Type, outer []types.Type) {
	t = types.Unalias(t)
	if p, ok := t.(*types.Pointer); ok {
		t = types.Unalias(p.Elem())
	}
	if slices.Contains(outer, t) {
		return
	}
	if n, ok := t.(*types.Named); ok {
		if name := special(n); name != "" {
			l.add("%s %s: %s%s", what, path, name, note)
			return
		}
		l.values(n)
		outer = append(slices.Clone(outer), t)
	}
	switch u := t.Underlying().(type) {
	case *types.Basic:
		l.add("%s %s: %s%s", what, path, basic(u), note)
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			l.add("%s %s: base64%s", what, path, note)
			return
		}
		l.walkJSON(what, path+"[]", note, u.Elem(), outer)
	case *types.Array:
		l.walkJSON(what, path+"[]", note, u.Elem(), outer)
	case *types.Map:
		l.walkJSON(what, path+"{}", note, u.Elem(), outer)
	case *types.Struct:
		for _, m := range members(u, "json") {
			own := note
			if m.optional {
				own = " optional"
			}
			l.walkJSON(what, path+"."+m.name, own, m.typ, outer)
		}
	default:
		l.add("%s %s: anything%s", what, path, note)
	}
}

// values lists the constants of a string's type, such as the phases of a protection.
func (l *list) values(n *types.Named) {
	if n.Obj().Pkg() == nil {
		return
	}
	scope := n.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Val().Kind() == constant.String && types.Identical(c.Type(), n) {
			l.add("value of a %s %s", n.Obj().Name(), constant.StringVal(c.Val()))
		}
	}
}

// special handles the types that have their own JSON encoding.
func special(n *types.Named) string {
	switch n.String() {
	case "time.Time":
		return "time"
	case "encoding/json.RawMessage":
		return "anything"
	}
	for method, name := range map[string]string{"MarshalJSON": "written by " + n.Obj().Name(), "MarshalText": "string"} {
		if m, _, _ := types.LookupFieldOrMethod(types.NewPointer(n), true, n.Obj().Pkg(), method); m != nil {
			return name
		}
	}
	return ""
}

func basic(b *types.Basic) string {
	switch {
	case b.Info()&types.IsString != 0:
		return "string"
	case b.Info()&types.IsInteger != 0:
		return "integer"
	case b.Info()&types.IsFloat != 0:
		return "number"
	case b.Info()&types.IsBoolean != 0:
		return "boolean"
	}
	return b.String()
}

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

// written lists the JSON of an expression. It finds the keys of a map where that map is created.
func (l *list) written(what string, s *source, e ast.Expr) {
	typ := s.TypeOf(e)
	if results, ok := typ.(*types.Tuple); ok {
		typ = results.At(0).Type()
	}
	_, isMap := typ.Underlying().(*types.Map)
	made := []ast.Expr{e}
	if id, ok := e.(*ast.Ident); ok && (isMap || types.IsInterface(typ)) {
		made = s.assigned(s.Uses[id])
	}
	keys := false
	for _, e := range made {
		literal, ok := e.(*ast.CompositeLit)
		if _, isMap := s.TypeOf(e).Underlying().(*types.Map); !ok || !isMap {
			continue
		}
		for _, pair := range literal.Elts {
			pair := pair.(*ast.KeyValueExpr)
			if key := s.Types[pair.Key].Value; key != nil {
				l.json(what, "."+constant.StringVal(key), s.TypeOf(pair.Value))
				keys = true
			}
		}
	}
	if !keys && !types.IsInterface(typ) && typ != types.Typ[types.UntypedNil] {
		l.json(what, "", typ)
	}
}

// assigned returns the values that are assigned directly to a variable.
func (s *source) assigned(variable types.Object) (list []ast.Expr) {
	for _, f := range s.files {
		ast.Inspect(f, func(n ast.Node) bool {
			if a, ok := n.(*ast.AssignStmt); ok && len(a.Lhs) == len(a.Rhs) {
				for i, left := range a.Lhs {
					if id, ok := left.(*ast.Ident); ok && variable != nil && (s.Defs[id] == variable || s.Uses[id] == variable) {
						list = append(list, a.Rhs[i])
					}
				}
			}
			return true
		})
	}
	return list
}
