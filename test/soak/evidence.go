package main

import (
	"context"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"time"
)

// A job's staleness is the number of commits since it last passed, or one of these values.
const (
	neverPassed   = math.MaxInt
	unknownCommit = neverPassed - 1 // The clone is shallow, or its history was rewritten.
)

func (s *soak) recordPath() string { return filepath.Join(string(s.tree), recordFile) }

// staleness returns the staleness of each of the jobs.
func (s *soak) staleness(ctx context.Context, jobs []*job) (map[*job]int, error) {
	r, err := readRecord(s.recordPath())
	if err != nil {
		return nil, err
	}

	byJob := map[*job]int{}
	byCommit := map[string]int{"": neverPassed}
	for _, j := range jobs {
		commit := r[j.name].commit
		if _, known := byCommit[commit]; !known {
			n, err := s.tree.distance(ctx, commit)
			if err != nil {
				n = unknownCommit
			}
			byCommit[commit] = n
		}
		byJob[j] = byCommit[commit]
	}
	return byJob, nil
}

// watchTree must be called before a job starts. The function that it returns reports the commit that the job has
// tested, or why its result applies to no commit.
func (s *soak) watchTree(ctx context.Context) func() (string, error) {
	before, beforeErr := s.tree.commit(ctx)
	return func() (string, error) {
		if beforeErr != nil {
			return "", beforeErr
		}
		after, err := s.tree.commit(context.WithoutCancel(ctx))
		if err != nil {
			return "", err
		}
		if after == before {
			return before, nil
		}
		if n, err := s.tree.distance(context.WithoutCancel(ctx), before); err != nil || n > 0 {
			return "", fmt.Errorf("commit %.8s was checked out while the job ran", after)
		}
		return before, nil
	}
}

// recordPass replaces the job's line in the record, and removes the lines of jobs that no longer exist.
func (s *soak) recordPass(j *job, commit string) error {
	return updateRecord(s.recordPath(), func(r record) {
		maps.DeleteFunc(r, func(name string, _ pass) bool {
			return !slices.ContainsFunc(s.suite, func(j *job) bool { return j.name == name })
		})
		r[j.name] = pass{commit: commit, date: time.Now().UTC().Format(time.DateOnly)}
	})
}
