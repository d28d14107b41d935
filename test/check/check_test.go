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

// TestNoEndlessWait rejects channel operations outside a select, and http.DefaultClient. A test that uses them hangs
// when the other side fails, without reporting what it was waiting for.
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

// hasTest reports whether a function has a test as a parameter. Fakes do not, and may block because the test that they
// wait for has time limits.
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

// endless finds http.DefaultClient, and the receive operations outside a select. It ignores contexts and timers, which
// end without help.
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
			if of, ok := n.X.(*ast.Ident); ok && of.Name == "http" &&
				slices.Contains([]string{"Get", "Post", "DefaultClient"}, n.Sel.Name) {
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

// endlessSends finds the sends outside a select in the test's own goroutine. Other goroutines and callbacks may block,
// because they send to the test, which has time limits.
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
