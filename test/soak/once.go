package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// progress is the result of a job's latest run. With -once, it is stored as the extension of the job's log.
type progress int

const (
	pending progress = iota
	failed
	passed
)

var extensions = [...]string{pending: ".running", failed: ".failed", passed: ".passed"}

func (s *soak) onceLog(j *job, p progress) string {
	return filepath.Join(s.out, "once", fileName(j.name)+extensions[p])
}

// remaining returns the jobs that have not passed on the current code, the stalest first, and then the cheapest. Jobs
// whose latest run failed come last, so that they cannot keep an often interrupted soak from reaching the others.
// Apart from that, the release check keeps its order.
func (s *soak) remaining(ctx context.Context, jobs []*job) ([]*job, error) {
	staleness, err := s.staleness(ctx, jobs)
	if err != nil {
		return nil, err
	}
	state := map[*job]progress{}
	for _, j := range jobs {
		_, err := os.Stat(s.onceLog(j, failed))
		if err == nil {
			state[j] = failed
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}

	accepted, err := s.acceptedStaleness(ctx)
	if err != nil {
		return nil, err
	}
	left := slices.Clone(jobs)
	if _, err := s.tree.commit(ctx); err == nil && !s.again {
		left = slices.DeleteFunc(left, func(j *job) bool { return staleness[j] <= accepted && state[j] != failed })
	}
	slices.SortStableFunc(left, func(a, b *job) int {
		if s.release {
			return cmp.Compare(state[a], state[b])
		}
		return cmp.Or(cmp.Compare(state[a], state[b]), cmp.Compare(staleness[b], staleness[a]),
			cmp.Compare(a.cost, b.cost))
	})
	return left, nil
}

// acceptedStaleness returns the number of commits for which a pass stays valid.
func (s *soak) acceptedStaleness(ctx context.Context) (int, error) {
	if s.since == "" {
		return 0, nil
	}
	// The distance to another branch includes that branch's commits, so it would admit older passes.
	if _, err := s.tree.git(ctx, "merge-base", "--is-ancestor", s.since, "HEAD"); err != nil {
		return 0, fmt.Errorf("SINCE=%s must name a commit of this branch: %w", s.since, err)
	}
	return s.tree.distance(ctx, s.since)
}

// once runs each selected job that has not passed on the current code, and fails unless all of them pass.
func (s *soak) once(ctx context.Context) error {
	if err := os.MkdirAll(filepath.Join(s.out, "once"), 0o755); err != nil {
		return err
	}
	todo, err := s.remaining(ctx, s.jobs)
	if err != nil {
		return err
	}
	if n := len(s.jobs) - len(todo); n > 0 {
		fmt.Fprintf(s.to, "%d of %d jobs have already passed; ARGS=-again repeats them\n", n, len(s.jobs))
	}

	left := len(todo)
	for len(todo) > 0 && ctx.Err() == nil {
		j, result, err := s.runFirst(ctx, todo)
		if err != nil && ctx.Err() == nil {
			return err
		}
		if result == passed {
			left--
		}
		todo = slices.DeleteFunc(todo, func(other *job) bool { return other == j })
	}

	if left > 0 {
		s.printReplays()
		return fmt.Errorf("%d of %d jobs have not passed; run the same command again to continue", left, len(s.jobs))
	}
	return nil
}

// runFirst runs the first of the jobs that no other soak blocks, unless another soak has passed it in the meantime.
func (s *soak) runFirst(ctx context.Context, jobs []*job) (*job, progress, error) {
	j, unlock, err := s.lockFirst(ctx, jobs)
	if err != nil {
		return nil, pending, err
	}
	defer unlock()

	left, err := s.remaining(ctx, []*job{j})
	if err != nil {
		return j, pending, err
	}
	if len(left) == 0 {
		return j, passed, nil
	}

	fmt.Fprintf(s.to, "running %s; see %s\n", j.name, s.onceLog(j, pending))
	result, err := s.attempt(ctx, j, s.onceLog(j, pending), s.onceLog(j, failed))
	if err != nil || result != passed {
		return j, result, err
	}
	if err := os.RemoveAll(s.onceLog(j, failed)); err != nil {
		return j, result, err
	}
	return j, result, os.Rename(s.onceLog(j, pending), s.onceLog(j, passed))
}
