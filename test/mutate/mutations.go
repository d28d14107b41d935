package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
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

// A mutation applies an operator to source[from:to].
type mutation struct {
	operator
	file     string
	source   string
	line     int
	from, to int
}

func (m mutation) String() string {
	code, _, _ := strings.Cut(m.source[m.from:m.to], "\n")
	return fmt.Sprintf("%s:%d: %s: %s", m.file, m.line, m.name, code)
}

func (m mutation) apply() string {
	return m.source[:m.from] + fmt.Sprintf(m.format, m.source[m.from:m.to]) + m.source[m.to:]
}

// findMutations returns the mutations that the options select.
func findMutations(ctx context.Context, o *options) ([]mutation, error) {
	changed, err := changedLines(ctx, o.since, o.paths)
	if err != nil {
		return nil, err
	}
	loaded, err := loadPackages(ctx, changed)
	if err != nil {
		return nil, err
	}
	var all []mutation
	for _, p := range loaded {
		for _, file := range slices.DeleteFunc(p.Syntax, ast.IsGenerated) {
			if len(p.Errors) > 0 {
				return nil, p.Errors[0]
			}
			positions := p.Fset.File(file.Pos())
			name := strings.TrimPrefix(positions.Name(), p.Module.Dir+"/")
			data, err := os.ReadFile(name)
			if err != nil {
				return nil, err
			}
			source := string(data)
			visit(file, p.TypesInfo, func(n ast.Node, op operator) {
				start := positions.Position(n.Pos())
				m := mutation{op, name, source, start.Line, start.Offset, positions.Offset(n.End())}
				if changed.contains(name, m.line) && o.match.MatchString(m.String()) {
					all = append(all, m)
				}
			})
		}
	}
	return all, nil
}

func loadPackages(ctx context.Context, changed changes) ([]*packages.Package, error) {
	var dirs []string
	for name := range changed {
		forTests := strings.HasSuffix(name, "_test.go") || strings.Contains(name, "testdata/")
		if strings.HasSuffix(name, ".go") && !forTests {
			dirs = append(dirs, "./"+filepath.Dir(name))
		}
	}
	if len(dirs) == 0 {
		return nil, nil
	}
	slices.Sort(dirs)
	config := &packages.Config{Context: ctx, Mode: packages.LoadSyntax | packages.NeedModule}
	return packages.Load(config, slices.Compact(dirs)...)
}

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
