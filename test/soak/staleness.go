package main

import (
	"context"
	"math"
)

// A job's staleness is the number of commits since it last passed, or one of these values.
const (
	neverPassed   = math.MaxInt     // Or its latest run has failed.
	unknownCommit = neverPassed - 1 // The clone is shallow, or its history was rewritten.
)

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
		if r[j.name].failed {
			commit = ""
		}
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
