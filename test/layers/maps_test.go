package layers

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	root = "../.."

	// maxUnmapped is how many files, including tests, a package may have without a map.
	maxUnmapped = 40
)

var (
	startFile = regexp.MustCompile(`Start\s+with\s+\w+\.go\b`)
	goFile    = regexp.MustCompile(`[\w*/-]+\.go\b`)
)

func TestLargePackagesHaveAMap(t *testing.T) {
	files := sourceFiles(t)
	folders := map[string][]string{}
	for _, name := range files {
		folders[path.Dir(name)] = append(folders[path.Dir(name)], name)
	}

	for folder, own := range folders {
		if len(own) <= maxUnmapped || !hasFile(own, "*.go") {
			continue
		}
		comment := packageComment(t, own)
		if !startFile.MatchString(comment) {
			t.Errorf(`%s has %d files, so its package comment needs a map with "Start with FILE.go"`, folder, len(own))
		}
		for _, name := range goFile.FindAllString(comment, -1) {
			candidates := own
			if strings.Contains(name, "/") {
				candidates = files
			}
			if !hasFile(candidates, name) {
				t.Errorf("the package comment of %s names %s, which does not exist", folder, name)
			}
		}
	}
}

func TestArchitectureNamesExistingFiles(t *testing.T) {
	text, err := os.ReadFile(path.Join(root, "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	files := sourceFiles(t)
	for _, name := range goFile.FindAllString(string(text), -1) {
		if !hasFile(files, name) {
			t.Errorf("ARCHITECTURE.md names %s, which does not exist", name)
		}
	}
}

// sourceFiles lists the repository's files, except for build output, test data and hidden folders.
func sourceFiles(t *testing.T) (files []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil, name == ".":
			return err
		case !entry.IsDir():
			files = append(files, name)
		case name == "out", entry.Name() == "testdata", strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// packageComment returns the package comment in the files of one folder.
func packageComment(t *testing.T, files []string) (comment string) {
	t.Helper()
	const mode = parser.PackageClauseOnly | parser.ParseComments
	for _, name := range files {
		if path.Ext(name) != ".go" {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, mode)
		if err != nil {
			t.Fatal(err)
		}
		comment += file.Doc.Text()
	}
	return comment
}

// hasFile reports whether the last elements of a file's path match a pattern such as core/drain*.go.
func hasFile(files []string, pattern string) bool {
	depth := strings.Count(pattern, "/") + 1
	return slices.ContainsFunc(files, func(name string) bool {
		elements := strings.Split(name, "/")
		matches, err := path.Match(pattern, strings.Join(elements[max(0, len(elements)-depth):], "/"))
		return err == nil && matches
	})
}
