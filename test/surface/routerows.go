package main

import (
	"go/ast"
	"go/constant"
	"strings"
)

// routeRow is a row of a route table: the pattern, the required role, a handler and the description.
type routeRow struct{ pattern, role, does string }

// noteRow records entry if it is a row of a route table.
func (l *list) noteRow(s *source, pattern string, entry ast.Node) {
	var cells []ast.Expr
	switch n := entry.(type) {
	case *ast.CompositeLit:
		cells = n.Elts
	case *ast.CallExpr:
		cells = n.Args
	}
	if len(cells) != 4 || !strings.HasSuffix(s.TypeOf(cells[1]).String(), ".Role") {
		return
	}
	role, does := s.Types[cells[1]].Value, s.Types[cells[3]].Value
	if role != nil && does != nil {
		name := constant.StringVal(role)
		if name == "" || name == "node" { // api.onlyHosts and api.anyNode
			name = "root"
		}
		l.rows = append(l.rows, routeRow{pattern, name, constant.StringVal(does)})
	}
}
