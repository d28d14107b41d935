package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// progress is how far a job has come in a single pass over all jobs. It is stored as the extension of the job's log,
// so a pass survives any interruption.
type progress int

const (
	pending progress = iota
	failed
	passed
)

var extensions = [...]string{pending: ".running", failed: ".failed", passed: ".passed"}

var punctuation = regexp.MustCompile(`\W+`)

func fileName(name string) string { return strings.Trim(punctuation.ReplaceAllString(name, "-"), "-") }

func (s *soak) passDir() string { return filepath.Join(s.out, "once") }

func (s *soak) passLog(j *job, p progress) string {
	return filepath.Join(s.passDir(), fileName(j.name)+extensions[p])
}

func (s *soak) progress(j *job) (progress, error) {
	for _, p := range []progress{passed, failed} {
		if _, err := os.Stat(s.passLog(j, p)); !errors.Is(err, fs.ErrNotExist) {
			return p, err
		}
	}
	return pending, nil
}

// remaining returns the jobs that have not passed, the cheapest first. Jobs that have failed come last, so that they
// cannot keep an often interrupted pass from reaching the others.
func (s *soak) remaining(jobs []*job) ([]*job, error) {
	state := map[*job]progress{}
	for _, j := range jobs {
		p, err := s.progress(j)
		if err != nil {
			return nil, err
		}
		state[j] = p
	}
	left := slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return state[j] == passed })
	slices.SortStableFunc(left, func(a, b *job) int {
		return cmp.Or(cmp.Compare(state[a], state[b]), cmp.Compare(a.cost, b.cost))
	})
	return left, nil
}

// pass runs each selected job that has not passed yet, and fails unless all of them have passed afterwards. When the
// whole suite has passed, it forgets the results, so that they do not vouch for later versions of the code.
func (s *soak) pass(ctx context.Context, suite []*job) error {
	if err := os.MkdirAll(s.passDir(), 0o755); err != nil {
		return err
	}
	todo, err := s.remaining(s.jobs)
	if err != nil {
		return err
	}
	if n := len(s.jobs) - len(todo); n > 0 {
		fmt.Fprintf(s.to, "%d of %d jobs passed earlier; delete %s to start over\n", n, len(s.jobs), s.passDir())
	}
	left := len(todo)
	for _, j := range todo {
		if ctx.Err() != nil {
			break
		}
		result := s.attempt(ctx, j, s.passLog(j, pending), s.passLog(j, failed))
		if result != passed {
			continue
		}
		left--
		err := errors.Join(os.Rename(s.passLog(j, pending), s.passLog(j, passed)), os.RemoveAll(s.passLog(j, failed)))
		if err != nil {
			return err
		}
	}
	if left > 0 {
		s.printReplays()
		return fmt.Errorf("%d of %d jobs have not passed; run the same command again to continue", left, len(s.jobs))
	}
	if todo, err = s.remaining(suite); err != nil || len(todo) > 0 {
		return err
	}
	fmt.Fprintf(s.to, "all %d jobs have passed\n", len(suite))
	return os.RemoveAll(s.passDir())
}
