package main

import (
	"go/ast"
	"go/constant"
	"go/types"
)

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
					if id, ok := left.(*ast.Ident); ok && variable != nil &&
						(s.Defs[id] == variable || s.Uses[id] == variable) {
						list = append(list, a.Rhs[i])
					}
				}
			}
			return true
		})
	}
	return list
}
