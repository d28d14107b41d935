package main

import (
	"go/ast"
	"go/constant"
	"go/types"
	"regexp"
	"strings"
)

var route = regexp.MustCompile(`^[A-Z]+ /`)

// routes lists the API's routes, with the JSON of their requests and responses. It recognizes a route as a pattern of
// http.ServeMux next to its handler.
func (l *list) routes() {
	for _, s := range l.packages {
		for _, f := range s.files {
			ast.PreorderStack(f, nil, func(n ast.Node, around []ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok && strings.HasPrefix(types.ExprString(call.Fun), "strings.") {
					return false // This code examines patterns, and defines none.
				}
				text, ok := n.(*ast.BasicLit)
				if !ok || s.Types[text].Value == nil || s.Types[text].Value.Kind() != constant.String {
					return true
				}
				if pattern := constant.StringVal(s.Types[text].Value); route.MatchString(pattern) {
					l.route(s, pattern, around[len(around)-1])
					l.noteRow(s, pattern, around[len(around)-1])
				}
				return true
			})
		}
	}
}

// route lists one route. It finds the types of its request and response in the code that entry refers to.
func (l *list) route(s *source, pattern string, entry ast.Node) {
	within := func(other *source) bool { return other == s }
	l.reach(s, entry, within, func(s *source, n ast.Node) {
		switch n := n.(type) {
		case *ast.Ident:
			if _, ok := s.Uses[n].(*types.Func); ok {
				l.add("route %s", pattern)
			}
			if n.Name == "OnLeader" { // An add-on makes the API forward the leader's response.
				l.add("answer %s : anything", pattern)
			}
		case *ast.FuncDecl:
			l.answers(pattern, s, s.Defs[n.Name].Type(), n.Body)
		case *ast.FuncLit:
			l.answers(pattern, s, s.TypeOf(n), n.Body)
		case *ast.CallExpr:
			f, ok := s.TypeOf(n.Fun).(*types.Signature)
			if ok && f.Params().Len() == 2 && f.Params().At(0).Type().String() == "encoding/json.RawMessage" &&
				types.IsInterface(f.Params().At(1).Type()) {
				l.written("request "+pattern, s, n.Args[1].(*ast.UnaryExpr).X)
			}
			if q := lastParameter(s, n, "onGuest"); q != nil && q.String() != "encoding/json.RawMessage" {
				l.json("request "+pattern, "", q)
			}
			if len(n.Args) != 1 { // Otherwise it may be a handler for one type of request.
				return
			}
			h, ok := s.TypeOf(n.Args[0]).(*types.Signature)
			// An interface would only be the source of the response.
			if ok && h.Results().Len() > 0 && !types.IsInterface(h.Results().At(0).Type()) {
				l.json("answer "+pattern, "", h.Results().At(0).Type())
			}
			if ok && h.Params().Len() == 2 && h.Params().At(0).Type().String() == "*net/http.Request" &&
				h.Params().At(1).Type().String() != "encoding/json.RawMessage" {
				l.json("request "+pattern, "", h.Params().At(1).Type())
			}
		}
	})
}

// answers lists the responses of a function, if it is a handler.
func (l *list) answers(pattern string, s *source, f types.Type, body *ast.BlockStmt) {
	results := f.(*types.Signature).Results()
	if results.Len() != 2 || results.At(0).Type().String() != "any" || results.At(1).Type().String() != "error" {
		return
	}
	ast.Inspect(body, func(n ast.Node) bool {
		if r, ok := n.(*ast.ReturnStmt); ok && len(r.Results) > 0 {
			l.written("answer "+pattern, s, r.Results[0])
		}
		_, inner := n.(*ast.FuncLit)
		return !inner
	})
}
