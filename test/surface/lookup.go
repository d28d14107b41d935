package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"
)

// reach calls visit for each node of some code, and of the functions that it refers to, if follow accepts them.
func (t *tree) reach(in *source, code ast.Node, follow func(*source) bool, visit func(*source, ast.Node)) {
	seen := map[types.Object]bool{}
	var walk func(*source, ast.Node)
	walk = func(s *source, code ast.Node) {
		ast.Inspect(code, func(n ast.Node) bool {
			if n != nil {
				visit(s, n)
			}
			if id, ok := n.(*ast.Ident); ok {
				used := s.Uses[id]
				if f := t.funcs[used]; f != nil && f.decl.Body != nil && !seen[used] && follow(f.source) {
					seen[used] = true
					walk(f.source, f.decl)
				}
			}
			return true
		})
	}
	walk(in, code)
}

// pkg returns one of hamgr's packages by its path within the module.
func (t *tree) pkg(path string) *source {
	for _, s := range t.packages {
		if s.Path() == module+"/"+path {
			return s
		}
	}
	return nil
}

// comment returns, as one line, the comment on the field or constant whose name is at pos.
func (t *tree) comment(pos token.Pos) string {
	var text string
	for _, s := range t.packages {
		for _, f := range s.files {
			ast.Inspect(f, func(n ast.Node) bool {
				if n == nil || pos < n.Pos() || pos >= n.End() {
					return false
				}
				switch n := n.(type) {
				case *ast.Field:
					text = n.Doc.Text() + n.Comment.Text()
				case *ast.ValueSpec:
					text = n.Doc.Text() + n.Comment.Text()
				}
				return true
			})
		}
	}
	return strings.Join(strings.Fields(text), " ")
}
