package check

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestNoEndlessWait: a test that uses a channel outside of a select hangs when the other side has failed, and nobody learns what it has waited for. So
// does one that asks a server with http.DefaultClient.
func TestNoEndlessWait(t *testing.T) {
	Must(t, filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && hasTest(f.Type) {
				for _, at := range append(endless(f), endlessSends(f)...) {
					t.Errorf("%s: this wait has no limit: use check.Receive, check.Send or check.Web", set.Position(at))
				}
			}
		}
		return nil
	}))
}

// hasTest leaves out what a test has fakes do. They wait for the test, which has limits.
func hasTest(f *ast.FuncType) bool {
	return slices.ContainsFunc(f.Params.List, func(p *ast.Field) bool {
		pointer, ok := p.Type.(*ast.StarExpr)
		if !ok {
			return false
		}
		of, ok := pointer.X.(*ast.SelectorExpr)
		return ok && (of.Sel.Name == "T" || of.Sel.Name == "B")
	})
}

// endless finds the receive operators that are in no case of a select, and http.DefaultClient. The end of a context and of a timer come by themselves.
func endless(f *ast.FuncDecl) (all []token.Pos) {
	inCase := map[ast.Node]bool{}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CommClause:
			switch c := n.Comm.(type) {
			case *ast.ExprStmt:
				inCase[c.X] = true
			case *ast.AssignStmt:
				inCase[c.Rhs[0]] = true
			}
		case *ast.SelectorExpr:
			if of, ok := n.X.(*ast.Ident); ok && of.Name == "http" && slices.Contains([]string{"Get", "Post", "DefaultClient"}, n.Sel.Name) {
				all = append(all, n.Pos())
			}
		case *ast.UnaryExpr:
			if n.Op == token.ARROW && !inCase[n] && !endsAlone(n.X) {
				all = append(all, n.Pos())
			}
		}
		return true
	})
	return all
}

// endlessSends finds the sends of the test's own goroutine that are in no case of a select. Other goroutines and callbacks send their results to the test, which has limits.
func endlessSends(f *ast.FuncDecl) (all []token.Pos) {
	ast.PreorderStack(f, nil, func(n ast.Node, parents []ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			return hasTest(n.Type)
		case *ast.SendStmt:
			if c, ok := parents[len(parents)-1].(*ast.CommClause); !ok || c.Comm != n {
				all = append(all, n.Pos())
			}
		}
		return true
	})
	return all
}

func endsAlone(x ast.Expr) bool {
	call, ok := x.(*ast.CallExpr)
	if !ok {
		return false
	}
	f, ok := call.Fun.(*ast.SelectorExpr)
	return ok && (f.Sel.Name == "Done" || f.Sel.Name == "After")
}
