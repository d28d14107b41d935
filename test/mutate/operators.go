package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
)

// An operator rewrites a piece of code. The original stays in the result without being executed, so that no variable or
// import becomes unused.
type operator struct{ name, format string }

var (
	deleteStatement = operator{"delete", "if false { %s }"}
	deleteCall      = operator{"delete", "func() error { if false { return %s }; return nil }()"}
	alwaysFalse     = operator{"make false", "(false && (%s))"}
	alwaysTrue      = operator{"make true", "(true || (%s))"}
)

// routineCall matches the functions whose deletion says little: logging, locking and releasing timers.
var routineCall = regexp.MustCompile(`(?i)(log|logger)\.(debug|info|warn|error)$|\.R?(un)?lock$|^(cancel|panic)$`)

// visit calls add for every mutation that is possible in a file.
func visit(file *ast.File, info *types.Info, add func(ast.Node, operator)) {
	deleted := map[ast.Expr]bool{} // calls that are deleted with their statement
	statements := func(list []ast.Stmt) {
		for _, s := range list {
			call, ok := deletable(s)
			deleted[call] = true
			if ok && (call == nil || !routineCall.MatchString(types.ExprString(call.Fun))) {
				add(s, deleteStatement)
			}
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			statements(n.List)
		case *ast.CaseClause:
			statements(n.Body)
		case *ast.CommClause:
			statements(n.Body)
		case *ast.CallExpr:
			if !deleted[n] && types.Identical(info.TypeOf(n), types.Universe.Lookup("error").Type()) {
				add(n, deleteCall)
			}
		case *ast.IfStmt:
			add(n.Cond, alwaysFalse)
			if types.ExprString(n.Cond) != "err != nil" { // Any test of the normal path would catch that.
				add(n.Cond, alwaysTrue)
			}
		case *ast.ReturnStmt:
			for _, result := range n.Results {
				if v := info.Types[result]; v.Value == nil && types.Identical(v.Type, types.Typ[types.Bool]) {
					add(result, alwaysFalse)
					add(result, alwaysTrue)
				}
			}
		case *ast.BinaryExpr:
			if dropTerm, ok := map[token.Token]operator{token.LAND: alwaysTrue, token.LOR: alwaysFalse}[n.Op]; ok {
				add(n.X, dropTerm)
				add(n.Y, dropTerm)
			}
		}
		return true
	})
}

// deletable reports whether a statement is a call or an assignment that declares nothing. It also returns the call.
func deletable(s ast.Stmt) (*ast.CallExpr, bool) {
	switch s := s.(type) {
	case *ast.ExprStmt:
		call, _ := s.X.(*ast.CallExpr)
		return call, true
	case *ast.DeferStmt:
		return s.Call, true
	case *ast.AssignStmt:
		return nil, s.Tok != token.DEFINE
	case *ast.IncDecStmt:
		return nil, true
	}
	return nil, false
}
