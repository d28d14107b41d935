package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func (p proof) verify(c claim) error {
	if len(c.jobs) == 0 && !c.denial {
		return errors.New("the claim names no job")
	}
	for _, name := range c.jobs {
		v, err := p.verdictOf(name)
		if err != nil {
			return err
		}
		if v > passedEarlier && !c.denial {
			return fmt.Errorf("job %q has no current pass", name)
		}
	}
	return nil
}

// TestManualClaimsHaveEvidence enforces the rules under "Claims in the manual" in test/README.md.
func TestManualClaimsHaveEvidence(t *testing.T) {
	const root = "../.."
	p, err := readProof(root)
	check.Must(t, err)

	for _, top := range []string{"README.md", "docs"} {
		for path, page := range readFiles(t, filepath.Join(root, top), ".md", "contributing", "reference") {
			for _, c := range findClaims(page) {
				if err := p.verify(c); err != nil {
					t.Errorf("%s: %v: %q", strings.TrimPrefix(path, root+"/"), err, c.sentence)
				}
			}
		}
	}
}

// readFiles returns the contents of the files at or below top whose names end in suffix, by path.
func readFiles(t *testing.T, top, suffix string, skippedDirs ...string) map[string]string {
	files := map[string]string{}
	check.Must(t, filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && slices.Contains(skippedDirs, d.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, suffix) {
			return nil
		}
		text, err := os.ReadFile(path)
		files[path] = string(text)
		return err
	}))
	return files
}

func TestVerifyClaim(t *testing.T) {
	p := proof{
		jobs: []*job{
			{name: "TestA ./a"}, {name: "TestA ./a on KVM"}, {name: "TestMaySkip ./a"},
			{name: "make bench ONLY=a"}, {name: "make bench ONLY=b"},
		},
		record: record{"TestA ./a": somePass, "make bench ONLY=a": somePass},
		quick:  map[string]bool{"TestQuick": true, "TestMaySkip": true},
	}
	for sentence, want := range map[string]string{
		"Tested (`TestA`, `TestQuick`, `make test`, `make bench ONLY=a`)": "<nil>",

		"Tested":                            "the claim names no job",
		"Tested (`TestA`, `TestGone`)":      `there is no job "TestGone"`,
		"Tested (`TestA on KVM`)":           `job "TestA on KVM" has no current pass`,
		"Tested (`TestMaySkip`)":            `job "TestMaySkip" has no current pass`,
		"Tested (`make bench`)":             `job "make bench" has no current pass`,
		"Untested":                          "<nil>",
		"Not yet run (`make bench`)":        "<nil>",
		"Not yet run (`make bench ONLY=c`)": `there is no job "make bench ONLY=c"`,
	} {
		if got := fmt.Sprint(p.verify(findClaims(sentence)[0])); got != want {
			t.Errorf("%s: got %s, want %s", sentence, got, want)
		}
	}
}
