package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"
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

// recordRun replaces the job's entry in the record, and removes those of jobs that no longer exist.
func (s *soak) recordRun(j *job, e entry) error {
	e.date, e.release = time.Now().UTC().Format(time.DateOnly), newestRelease
	return updateRecord(s.recordPath(), func(r record) {
		maps.DeleteFunc(r, func(name string, _ entry) bool {
			return !slices.ContainsFunc(s.suite, func(j *job) bool { return j.name == name })
		})
		r[j.name] = e
	})
}

// describeRun returns the notes that every entry of the record has.
func describeRun(j *job, args []string, took time.Duration) []string {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine) // It fails only for an invalid pointer.
	notes := []string{fmt.Sprintf("time: %v of at most %v, on %d cores with a load average of %.1f",
		took.Round(time.Second), j.cost.limit(), runtime.NumCPU(), float64(machine.Loads[1])/(1<<unix.SI_LOAD_SHIFT))}
	if j.kind == "campaign" {
		notes = append(notes, "command: "+quoted(args))
	}
	return notes
}
