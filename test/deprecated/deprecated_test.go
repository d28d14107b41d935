// Package deprecated checks that the product does not use the names that it keeps only for compatibility.
package deprecated

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const module = "github.com/hamgr/hamgr/"

func TestProductUsesNoDeprecatedNames(t *testing.T) {
	for _, use := range deprecatedUses(t, os.DirFS("../..")) {
		t.Error(use)
	}
}

func TestDeprecatedUsesAreFound(t *testing.T) {
	got := deprecatedUses(t, fstest.MapFS{
		"a/compat.go": {Data: []byte("package a\nfunc Old() { New() }\nconst Limit = 1")},
		"a/a.go":      {Data: []byte("package a\nfunc New() { Old() }\nfunc f(Limit int) int { return Limit }")},
		"a/field.go":  {Data: []byte("package a\ntype T struct {\n// Deprecated: Do not set it.\nF [Limit]int\n}")},
		"a/a_test.go": {Data: []byte("package a\nvar _ = Limit")},
		"b/b.go":      {Data: []byte("package b\nimport x \"" + module + "a\"\nvar _, _ = x.New, x.Limit")},
		"c/c.go":      {Data: []byte("package c\nimport _ \"" + module + "hamgr/domain\"")},
	})
	want := []string{
		"a/a.go uses Old from a/compat.go",
		"b/b.go uses Limit from a/compat.go",
		"c/c.go imports hamgr/domain",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// deprecatedUses lists the imports of hamgr/domain, and the uses of package-level names from any compat.go. Methods
// cannot be resolved without types, so they are left to the linter.
func deprecatedUses(t *testing.T, root fs.FS) (uses []string) {
	files := parseProduct(t, root)
	for name, file := range files {
		if path.Base(name) == "compat.go" {
			continue
		}
		check := func(dir string, id *ast.Ident) {
			if compat := files[dir+"/compat.go"]; compat != nil && compat.Scope.Lookup(id.Name) != nil {
				uses = append(uses, name+" uses "+id.Name+" from "+dir+"/compat.go")
			}
		}
		dirs := map[string]string{} // by the name under which the file imports them
		for _, spec := range file.Imports {
			dir := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module)
			if dir == "hamgr/domain" {
				uses = append(uses, name+" imports hamgr/domain")
			}
			if spec.Name != nil {
				dirs[spec.Name.Name] = dir
			} else {
				dirs[path.Base(dir)] = dir
			}
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.Field: // A deprecated field cannot move to compat.go, and may have a deprecated type.
				return !strings.Contains(node.Doc.Text(), "Deprecated:")
			case *ast.Ident:
				if slices.Contains(file.Unresolved, node) {
					check(path.Dir(name), node)
				}
			case *ast.SelectorExpr:
				if pkg, ok := node.X.(*ast.Ident); ok && slices.Contains(file.Unresolved, pkg) {
					check(dirs[pkg.Name], node.Sel)
				}
			}
			return true
		})
	}
	slices.Sort(uses)
	return slices.Compact(uses)
}

// parseProduct returns all Go files that are not tests or test tools, by path.
func parseProduct(t *testing.T, root fs.FS) map[string]*ast.File {
	files := map[string]*ast.File{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == "test" || name == ".git" || entry.Name() == "testdata"):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err == nil {
			files[name], err = parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
