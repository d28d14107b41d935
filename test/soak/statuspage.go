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
)

// statusPage is written by hand, except for the first word of each row's last cell.
const statusPage = "docs/tested.md"

// verdict is what the manual says about some jobs. The highest verdict of a row's jobs applies to the row.
type verdict int

const (
	passes verdict = iota
	untested
	fails
)

func (v verdict) String() string { return [...]string{"Passes", "Untested", "Fails"}[v] }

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

var (
	packageInName = regexp.MustCompile(` \./\S+`)
	testFunction  = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	codeSpan      = regexp.MustCompile("`([^`]+)`")
	resultCell    = regexp.MustCompile(`(?m)\| (?:Passes|Untested|Fails)( [^|\n]*\|)$`)
)

func readProof(root string) (proof, error) {
	suite, err := jobs(root, brief)
	if err != nil {
		return proof{}, err
	}
	r, err := readRecord(filepath.Join(root, recordFile))
	if err != nil {
		return proof{}, err
	}
	p := proof{jobs: append(suite, releaseOnlyJobs(suite)...), record: r, quick: map[string]bool{}}
	tree := os.DirFS(root)
	files, _ := fs.Glob(tree, "test/testbed/*_test.go") // The pattern is valid.
	for _, path := range files {
		source, err := fs.ReadFile(tree, path)
		if err != nil {
			return proof{}, err
		}
		for _, m := range testFunction.FindAllSubmatch(source, -1) {
			p.quick[string(m[1])] = !soakTag.Match(source)
		}
	}
	return p, nil
}

// verdictOf judges the jobs that a name in the manual stands for. The manual omits a test's package, and a target
// without ONLY stands for all of its parts.
func (p proof) verdictOf(name string) (verdict, error) {
	if slices.Contains(targetsInCI, name) {
		return passes, nil
	}
	if slices.ContainsFunc(p.jobs, func(j *job) bool { return j.name == name }) { // "race" is not "race ./qmp" too.
		return p.record[name].verdict(), nil
	}
	v, found := passes, p.quick[name]
	for _, j := range p.jobs {
		if packageInName.ReplaceAllString(j.name, "") == name || strings.HasPrefix(j.name, name+" ONLY=") {
			v, found = max(v, p.record[j.name].verdict()), true
		}
	}
	if !found {
		return untested, fmt.Errorf("there is no job %q", name)
	}
	return v, nil
}

// fillIn returns the page with each row's verdict set from the jobs that its last cell names.
func (p proof) fillIn(page string) (string, error) {
	var errs []error
	page = resultCell.ReplaceAllStringFunc(page, func(cell string) string {
		names, row := codeSpan.FindAllStringSubmatch(cell, -1), passes
		if len(names) == 0 {
			row = untested
		}
		for _, m := range names {
			v, err := p.verdictOf(m[1])
			row, errs = max(row, v), append(errs, err)
		}
		return resultCell.ReplaceAllString(cell, "| "+row.String()+"$1")
	})
	return page, errors.Join(errs...)
}

// updateStatusPage brings the page up to date with the record.
func (w worktree) updateStatusPage() error {
	unlock, err := lockRecord(filepath.Join(string(w), recordFile))
	if err != nil {
		return err
	}
	defer unlock()

	path := filepath.Join(string(w), statusPage)
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	p, err := readProof(string(w))
	if err != nil {
		return err
	}
	page, err := p.fillIn(string(old))
	if err != nil {
		return fmt.Errorf("%s: %w", statusPage, err)
	}
	return replaceFile(path, page)
}
