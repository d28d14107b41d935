package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// edit makes a file call package inside, without changing its line numbers.
func (l *list) edit(s *source, f *ast.File, tmp string, overlay map[string]string) error {
	path := l.fset.File(f.Pos()).Name()
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var metrics, codes, severities []string
	for _, d := range f.Decls {
		if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.VAR {
			for _, spec := range d.Specs {
				for _, id := range spec.(*ast.ValueSpec).Names {
					switch v := s.Defs[id]; {
					case v == nil:
					case v.Type().String() == "*github.com/prometheus/client_golang/prometheus.Desc":
						metrics = append(metrics, id.Name)
					case v.Type().String() == "map[string]struct{HTTP int; Exit int}":
						codes = append(codes, id.Name)
					case s.Path() == module+"/hamgr/alarm" && id.Name == "severities":
						severities = append(severities, id.Name)
					}
				}
			}
		}
	}
	old := len(text)
	ast.Inspect(f, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			if m, ok := call.Fun.(*ast.SelectorExpr); ok &&
				(m.Sel.Name == "ExecuteContext" || m.Sel.Name == "ExecuteContextC") {
				from, to := l.offset(call.Pos()), l.offset(call.End())
				root := string(text[l.offset(m.X.Pos()):l.offset(m.X.End())])
				ctx := string(text[l.offset(call.Args[0].Pos()):l.offset(call.Args[0].End())])
				instead := "inside.Commands(" + ctx + ", " + root + ")"
				if m.Sel.Name == "ExecuteContextC" { // This variant also returns the command that was executed.
					instead = root + ", " + instead
				}
				text = slices.Concat(text[:from], []byte(instead), text[to:])
			}
		}
		return true
	})
	if len(metrics)+len(codes)+len(severities) == 0 && len(text) == old {
		return nil
	}
	var b bytes.Buffer
	name := l.offset(f.Name.End())
	fmt.Fprintf(&b, "%s; import %q%s\nfunc init() {\n", text[:name], module+"/test/surface/inside", text[name:])
	if len(metrics) > 0 {
		fmt.Fprintf(&b, "inside.Metrics(%s)\n", strings.Join(metrics, ", "))
	}
	for _, c := range codes {
		fmt.Fprintf(&b, "inside.Codes(%s)\n", c)
	}
	for _, name := range severities {
		fmt.Fprintf(&b, "inside.Severities(%s)\n", name)
	}
	fmt.Fprintln(&b, "}")
	overlay[path] = filepath.Join(tmp, strconv.Itoa(len(overlay))+".go")
	return os.WriteFile(overlay[path], b.Bytes(), 0o600)
}

func (l *list) offset(p token.Pos) int { return l.fset.Position(p).Offset }
