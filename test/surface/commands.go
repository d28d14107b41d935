package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/test/surface/inside"
)

// commands builds hamgr's commands so that each describes itself instead of running, and lists the results.
func (l *list) commands() error {
	tmp, err := os.MkdirTemp("", "surface")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	overlay := map[string]string{}
	for _, s := range l.packages {
		for _, f := range s.files {
			if err := l.edit(s, f, tmp, overlay); err != nil {
				return err
			}
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": overlay})
	if err == nil {
		err = os.WriteFile(filepath.Join(tmp, "overlay.json"), text, 0o600)
	}
	if err != nil {
		return err
	}
	bin := filepath.Join(tmp, "bin") + "/"
	if _, err := command(l.dir, "go", "build", tags, "-ldflags=-s -w", "-overlay", filepath.Join(tmp, "overlay.json"),
		"-o", bin, "./cmd/..."); err != nil {
		return err
	}
	built, err := os.ReadDir(bin)
	for _, b := range built {
		out, err := command(l.dir, bin+b.Name())
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(out)) {
			line = strings.TrimSpace(line)
			if at, ok := strings.CutPrefix(line, "at\t"); ok {
				path, position, _ := strings.Cut(at, "\t")
				l.output(path, position)
			} else if text, ok := strings.CutPrefix(line, inside.ReportPrefix); ok {
				var report inside.Report
				if err := json.Unmarshal([]byte(text), &report); err != nil {
					return fmt.Errorf("read the report of %s: %w", b.Name(), err)
				}
				l.programs[b.Name()] = report
			} else {
				l.add("%s", line)
			}
		}
	}
	return err
}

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
			if m, ok := call.Fun.(*ast.SelectorExpr); ok && (m.Sel.Name == "ExecuteContext" || m.Sel.Name == "ExecuteContextC") {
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

// isAt reports whether n is the function that package inside has reported, in a program built with -trimpath.
func (l *list) isAt(s *source, n ast.Node, position string) bool {
	switch n := n.(type) {
	case *ast.FuncLit:
		at := l.fset.Position(n.Pos())
		return position == fmt.Sprintf("%s/%s:%d", s.Path(), filepath.Base(at.Filename), at.Line)
	case *ast.FuncDecl:
		// The other methods of the type implement subcommands, whose RunE is only a wrapper.
		return n.Recv != nil && strings.Contains(position, s.Name()+".("+types.ExprString(n.Recv.List[0].Type)+").")
	}
	return false
}

// output lists what a command prints with -o json. Its code is the function at the position.
func (l *list) output(path, position string) {
	ofCommands := func(s *source) bool {
		return slices.ContainsFunc(s.Imports(), func(p *types.Package) bool { return p.Path() == "github.com/spf13/cobra" })
	}
	for _, s := range l.packages {
		for _, f := range s.files {
			ast.Inspect(f, func(n ast.Node) bool {
				if l.isAt(s, n, position) {
					l.reach(s, n, ofCommands, func(s *source, n ast.Node) {
						if call, ok := n.(*ast.CallExpr); ok && prints(s, call) {
							l.written("output "+path+" -o json", s, call.Args[0])
						} else if shown := lastParameter(s, n, "Show"); shown != nil {
							l.json("output "+path+" -o json", "", shown)
						}
					})
				}
				return true
			})
		}
	}
}

// prints reports whether a call prints its first argument as JSON. Such a call also takes another format, or is a
// method of an encoder.
func prints(s *source, call *ast.CallExpr) bool {
	f, ok := s.TypeOf(call.Fun).(*types.Signature)
	if !ok || f.Params().Len() == 0 || !types.IsInterface(f.Params().At(0).Type()) {
		return false
	}
	m, ok := call.Fun.(*ast.SelectorExpr)
	if ok && slices.Contains([]string{"finish", "Printf", "printJSON"}, m.Sel.Name) { // These methods of App encode their argument.
		return true
	}
	return f.Params().Len() == 2 && f.Params().At(1).Type().String() == "func(io.Writer)" ||
		ok && s.Uses[m.Sel].String() == "func (*encoding/json.Encoder).Encode(v any) error"
}

// lastParameter returns nil unless n calls the named function, whose last argument is a function. It returns the type
// of that argument's last parameter.
func lastParameter(s *source, n ast.Node, name string) types.Type {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 || !strings.HasSuffix("."+types.ExprString(call.Fun), "."+name) {
		return nil
	}
	f, ok := s.TypeOf(call.Args[len(call.Args)-1]).Underlying().(*types.Signature)
	if !ok || f.Params().Len() == 0 {
		return nil
	}
	return f.Params().At(f.Params().Len() - 1).Type()
}
