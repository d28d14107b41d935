package main

import (
	"go/constant"
	"go/types"
	"slices"
)

// json lists each value in the JSON of a type, with its path and type. "optional" says that it may be missing.
func (l *list) json(what, path string, t types.Type) { l.walkJSON(what, path, "", t, nil) }

// walkJSON lists the values at and below path, with note appended to each. outer holds the enclosing named types, so
// that a recursive type ends the walk.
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
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Val().Kind() == constant.String &&
			types.Identical(c.Type(), n) {
			l.add("value of a %s %s", n.Obj().Name(), constant.StringVal(c.Val()))
		}
	}
}

// special handles the types that have their own JSON encoding.
func special(n *types.Named) string {
	switch n.String() {
	case "time.Time":
		return "time"
	case "encoding/json/jsontext.Value": // also known as json.RawMessage
		return "anything"
	}
	for method, name := range map[string]string{
		"MarshalJSON": "written by " + n.Obj().Name(), "MarshalText": "string",
	} {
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
