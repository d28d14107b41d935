package main

import (
	"fmt"
	"go/ast"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
)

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
	if s := l.pkg("cmd/internal/jsonerror"); s != nil { // Older releases lack it.
		l.json("output "+path+" -o json", "", s.Scope().Lookup("Document").Type())
	}
	ofCommands := func(s *source) bool {
		return slices.ContainsFunc(s.Imports(), func(p *types.Package) bool {
			return p.Path() == "github.com/spf13/cobra"
		})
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
	// These methods of App encode their argument.
	if ok && slices.Contains([]string{"Finish", "Printf", "PrintData", "PrintJSON"}, m.Sel.Name) {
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
