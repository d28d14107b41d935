package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"
)

func (s *soak) recordPath() string { return filepath.Join(string(s.tree), recordFile) }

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
