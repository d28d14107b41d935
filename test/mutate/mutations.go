package main

import (
	"context"
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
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
				m := mutation{
					operator: op, file: name, source: source,
					line: start.Line, from: start.Offset, to: positions.Offset(n.End()),
				}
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
