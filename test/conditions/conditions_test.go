// Package conditions_test keeps the conditions in hamgr's core readable. If a condition has more than four terms, a
// part of it must be given a name.
package conditions_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

const maxTerms = 4

func TestConditionsAreShort(t *testing.T) {
	files := token.NewFileSet()
	for _, dir := range []string{"core", "agent", "cluster"} {
		err := filepath.WalkDir(filepath.Join("../../hamgr", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for _, at := range long(file) {
				t.Errorf("%s: more than %d terms; name a part of this condition", files.Position(at), maxTerms)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestLong(t *testing.T) {
	for statement, want := range map[string]int{
		"_ = a && b && c && d":                         0,
		"_ = a && !(b || c) && (d || e)":               1,
		"_ = a && f(b || c || d) && e":                 0,
		"_ = f(a || b || c || d || e)":                 1,
		"switch { case a && b, c || d, e: }":           1,
		"switch x { case 1, 2, 3, 4, 5: }":             0,
		"_ = func() bool { return a||b||c||d||e||f; }": 1,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+statement+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(long(file)); got != want {
			t.Errorf("%s: %d long conditions, want %d", statement, got, want)
		}
	}
}

// long returns the positions of a file's conditions that have too many terms. The list of a case counts as one
// condition, unless its switch compares values.
func long(file *ast.File) (found []token.Pos) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SwitchStmt:
			for _, clause := range n.Body.List {
				if list := clause.(*ast.CaseClause).List; n.Tag == nil && len(list) > 1 && terms(list...) > maxTerms {
					found = append(found, clause.Pos())
				}
			}
		case *ast.BinaryExpr:
			if terms(n) > maxTerms {
				found = append(found, n.Pos())
				return false
			}
		}
		return true
	})
	return found
}

// terms counts the operands of && and ||, including those inside parentheses and negations.
func terms(list ...ast.Expr) (n int) {
	for _, e := range list {
		e = ast.Unparen(e)
		if not, is := e.(*ast.UnaryExpr); is && not.Op == token.NOT {
			n += terms(not.X)
		} else if both, is := e.(*ast.BinaryExpr); is && (both.Op == token.LAND || both.Op == token.LOR) {
			n += terms(both.X, both.Y)
		} else {
			n++
		}
	}
	return n
}
