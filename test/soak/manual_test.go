package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// proof holds the results that the manual may cite.
type proof struct {
	jobs   []*job
	record record
	// quick contains the end-to-end tests of "make test". They count as passed, unless they are also soak jobs. The
	// tests of other packages do not count, because some of them may be skipped.
	quick map[string]bool
}

// targetsInCI count as passed, because .ci/run runs them on every commit.
var targetsInCI = []string{"make test", "make test-install"}

var packageInName = regexp.MustCompile(` \./\S+`)

// jobsCalled returns the jobs that a name in the manual stands for. The manual omits a test's package, and a target
// without ONLY stands for all of its parts.
func (p proof) jobsCalled(name string) []*job {
	return slices.DeleteFunc(slices.Clone(p.jobs), func(j *job) bool {
		return packageInName.ReplaceAllString(j.name, "") != name && !strings.HasPrefix(j.name, name+" ONLY=")
	})
}

func (p proof) verify(c claim) error {
	if len(c.jobs) == 0 && !c.denial {
		return errors.New("the claim names no job")
	}
	for _, name := range c.jobs {
		if slices.Contains(targetsInCI, name) {
			continue
		}
		jobs := p.jobsCalled(name)
		if len(jobs) == 0 && !p.quick[name] {
			return fmt.Errorf("there is no job %q", name)
		}
		for _, j := range jobs {
			if _, ok := p.record[j.name]; !ok && !c.denial {
				return fmt.Errorf("job %q has never passed", j.name)
			}
		}
	}
	return nil
}

// TestManualClaimsHaveEvidence enforces the rules under "Claims in the manual" in test/README.md.
func TestManualClaimsHaveEvidence(t *testing.T) {
	const root = "../.."
	list, err := jobs(root, brief)
	check.Must(t, err)
	r, err := readRecord(filepath.Join(root, recordFile))
	check.Must(t, err)
	p := proof{jobs: list, record: r, quick: map[string]bool{}}

	testFunction := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	for _, source := range readFiles(t, root+"/test/testbed", "_test.go") {
		if !soakTag.MatchString(source) {
			for _, m := range testFunction.FindAllStringSubmatch(source, -1) {
				p.quick[m[1]] = true
			}
		}
	}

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
		record: record{"TestA ./a": {}, "make bench ONLY=a": {}},
		quick:  map[string]bool{"TestQuick": true, "TestMaySkip": true},
	}
	for sentence, want := range map[string]string{
		"Tested (`TestA`, `TestQuick`, `make test`, `make bench ONLY=a`)": "<nil>",

		"Tested":                            "the claim names no job",
		"Tested (`TestA`, `TestGone`)":      `there is no job "TestGone"`,
		"Tested (`TestA on KVM`)":           `job "TestA ./a on KVM" has never passed`,
		"Tested (`TestMaySkip`)":            `job "TestMaySkip ./a" has never passed`,
		"Tested (`make bench`)":             `job "make bench ONLY=b" has never passed`,
		"Untested":                          "<nil>",
		"Not yet run (`make bench`)":        "<nil>",
		"Not yet run (`make bench ONLY=c`)": `there is no job "make bench ONLY=c"`,
	} {
		if got := fmt.Sprint(p.verify(findClaims(sentence)[0])); got != want {
			t.Errorf("%s: got %s, want %s", sentence, got, want)
		}
	}
}
