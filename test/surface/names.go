package main

import (
	"go/types"
	"slices"
	"strings"
)

// importable reports whether other modules can import a package.
func importable(path, name string) bool {
	return name != "main" && !slices.Contains(strings.Split(path, "/"), "internal")
}

// names lists what the importable packages export. A type that has moved behind an alias counts as unchanged, and so
// does a field that has moved into an embedded struct.
func (l *list) names() {
	for _, s := range l.packages {
		path := strings.TrimPrefix(s.Path(), module+"/")
		if !importable(path, s.Name()) {
			continue
		}
		for _, name := range s.Scope().Names() {
			o := s.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			switch o := o.(type) {
			case *types.Const:
				l.add("go %s const %s: %s", path, name, text(o.Type()))
			case *types.Var:
				l.add("go %s var %s: %s", path, name, text(o.Type()))
			case *types.Func:
				l.add("go %s func %s: %s", path, name, text(o.Type()))
			case *types.TypeName:
				l.typeName(path+" type "+name, o.Type())
			}
		}
	}
}

func (l *list) typeName(what string, t types.Type) {
	t = types.Unalias(t)
	switch u := t.Underlying().(type) {
	case *types.Struct:
		l.add("go %s: struct", what)
		for _, f := range exported(u) {
			l.add("go %s.%s: %s", what, f.Name(), text(f.Type()))
		}
	case *types.Interface:
		l.add("go %s: interface", what)
		l.add("go %s, methods: %d", what, u.NumMethods()) // A new method breaks other people's implementations.
	default:
		l.add("go %s: %s", what, text(u))
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for m := range types.NewMethodSet(t).Methods() {
		if m.Obj().Exported() {
			l.add("go %s.%s: %s", what, m.Obj().Name(), text(m.Type()))
		}
	}
}

// exported returns the exported fields of a struct, including those of embedded structs.
func exported(s *types.Struct) (list []*types.Var) {
	for i := range s.NumFields() {
		f := s.Field(i)
		if f.Exported() {
			list = append(list, f)
		}
		t := types.Unalias(f.Type())
		if p, ok := t.(*types.Pointer); ok {
			t = p.Elem()
		}
		if inner, ok := t.Underlying().(*types.Struct); ok && f.Embedded() {
			list = append(list, exported(inner)...)
		}
	}
	return list
}
