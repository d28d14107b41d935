// Package layers checks the import rule of ARCHITECTURE.md for its lowest layer.
package layers

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

const module = "github.com/hamgr/hamgr/"

func TestLibrariesDoNotImportHigherLayers(t *testing.T) {
	for _, library := range []string{"bufferqdisc", "detector", "internal", "qmp", "storage"} {
		err := filepath.WalkDir(filepath.Join("../..", library), func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
			if err != nil {
				return err
			}
			for _, spec := range file.Imports {
				imported := strings.Trim(spec.Path.Value, `"`)
				if strings.HasPrefix(imported, module+"hamgr/") || strings.HasPrefix(imported, module+"cmd/") {
					t.Errorf("%s imports %s", name, imported)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
