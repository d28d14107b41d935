package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	// statusPage is written by hand, except for the last cell of each row.
	statusPage = "docs/tested.md"
	// jobsPage has a table that starts with jobsHeader, and names the jobs for each row of statusPage.
	jobsPage   = "test/README.md"
	jobsHeader = "| Row | Jobs |\n"
)

// verdict is what the manual says about some jobs. The values are ranked from the best to the worst, and the worst one
// counts for several jobs together.
type verdict int

const (
	passesInCI verdict = iota // on every commit
	passes
	passedEarlier // before the newest release
	untested
	fails
)

func (v verdict) String() string {
	return [...]string{"Passes in CI", "Passed", "Passed with older code", "No recorded run", "Failed"}[v]
}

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
	// statusRow captures a row up to its result, and the row's subject.
	statusRow = regexp.MustCompile(
		`(?m)^(\| ([^|\n]+) \|.*\| )(?:Passed[^|\n]*|Failed|No recorded run|Never tested) \|$`)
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
		return passesInCI, nil
	}
	if slices.ContainsFunc(p.jobs, func(j *job) bool { return j.name == name }) { // "race" is not "race ./qmp" too.
		return p.record[name].verdict(), nil
	}
	v, found := passesInCI, p.quick[name]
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

// rowJobs maps the subject of each row of the status page to the names of its jobs.
type rowJobs map[string][]string

func readRowJobs(root string) (rowJobs, error) {
	page, err := os.ReadFile(filepath.Join(root, jobsPage))
	if err != nil {
		return nil, err
	}
	_, table, _ := strings.Cut(string(page), jobsHeader)
	table, _, _ = strings.Cut(table, "\n\n")

	rows := rowJobs{}
	for line := range strings.Lines(table) {
		subject, cell, _ := strings.Cut(strings.TrimPrefix(line, "| "), " | ")
		for _, m := range codeSpan.FindAllStringSubmatch(cell, -1) {
			rows[subject] = append(rows[subject], m[1])
		}
	}
	return rows, nil
}

// verdictOfAll judges the jobs of one row, which has at least one.
func (p proof) verdictOfAll(names []string) (all verdict, err error) {
	for _, name := range names {
		v, err := p.verdictOf(name)
		if err != nil {
			return v, err
		}
		all = max(all, v)
	}
	if all == passesInCI {
		return all, fmt.Errorf("the row with %s needs a soak job, whose runs are recorded", names[0])
	}
	return all, nil
}

// fillIn returns the page with each row's verdict set from its jobs. Jobs without a row are an error, so that a row
// cannot lose its evidence by being renamed.
func (p proof) fillIn(page string, rows rowJobs) (string, error) {
	var errs []error
	unused := maps.Clone(rows)
	page = statusRow.ReplaceAllStringFunc(page, func(row string) string {
		m := statusRow.FindStringSubmatch(row)
		start, subject := m[1], m[2]
		delete(unused, subject)
		if len(rows[subject]) == 0 {
			return start + "Never tested |"
		}
		v, err := p.verdictOfAll(rows[subject])
		errs = append(errs, err)
		return start + v.String() + " |"
	})
	for subject := range unused {
		errs = append(errs, fmt.Errorf("%s lists jobs for the row %q, which does not exist", jobsPage, subject))
	}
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
	rows, err := readRowJobs(string(w))
	if err != nil {
		return err
	}
	page, err := p.fillIn(string(old), rows)
	if err != nil {
		return fmt.Errorf("%s: %w", statusPage, err)
	}
	return replaceFile(path, page)
}
