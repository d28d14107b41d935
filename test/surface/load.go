package main

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
)

const (
	module = "github.com/hamgr/hamgr"
	tags   = "-tags=libvirt_dlopen"
)

// source is a package of hamgr with its types.
type source struct {
	*types.Package
	types.Info
	files []*ast.File
}

// tree is hamgr without its tests.
type tree struct {
	dir      string
	fset     *token.FileSet
	packages []*source // each after those that it imports
	funcs    map[types.Object]*function
	spelled  map[string]types.Type // the types of host requests, by the names that spell gave them
}

// function is a named function.
type function struct {
	*source
	decl *ast.FuncDecl
}

// load reads hamgr's packages from their sources, and all others from the compiler's cache.
func load(dir string) (*tree, error) {
	all, err := packages(dir, "-deps", "./cmd/...", "./hamgr/...", "./internal/...", "./qmp/...", "./bufferqdisc/...",
		"./detector/...", "./storage/...")
	if err != nil {
		return nil, err
	}
	others := []string{"-export"}
	for _, p := range all {
		if !p.ours() && p.ImportPath != "unsafe" && p.ImportPath != "C" {
			others = append(others, p.ImportPath)
		}
	}
	compiled, err := packages(dir, others...)
	if err != nil {
		return nil, err
	}
	exports, own := map[string]string{}, map[string]*types.Package{}
	for _, p := range compiled {
		exports[p.ImportPath] = p.Export
	}
	t := &tree{dir: dir, fset: token.NewFileSet(), funcs: map[types.Object]*function{}}
	t.spelled = map[string]types.Type{}
	outside := importer.ForCompiler(t.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	for _, p := range all {
		if !p.ours() {
			continue
		}
		s := &source{
			Info: types.Info{
				Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{},
				Uses: map[*ast.Ident]types.Object{},
			},
		}
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(t.fset, filepath.Join(p.Dir, name), nil,
				parser.SkipObjectResolution|parser.ParseComments)
			if err != nil {
				return nil, err
			}
			s.files = append(s.files, f)
		}
		conf := types.Config{Importer: importing(func(path string) (*types.Package, error) {
			if p := own[path]; p != nil {
				return p, nil
			}
			return outside.Import(path)
		})}
		if s.Package, err = conf.Check(p.ImportPath, t.fset, s.files, &s.Info); err != nil {
			return nil, err
		}
		own[p.ImportPath] = s.Package
		t.packages = append(t.packages, s)
		for _, f := range s.files {
			for _, d := range f.Decls {
				if d, ok := d.(*ast.FuncDecl); ok {
					t.funcs[s.Defs[d.Name]] = &function{s, d}
				}
			}
		}
	}
	return t, nil
}

type importing func(path string) (*types.Package, error)

// Import implements types.Importer.
func (i importing) Import(path string) (*types.Package, error) { return i(path) }
