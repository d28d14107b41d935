package main

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/testbed"
)

// pairWorkload runs in a second guest of each variant, the application, and the first guest is its database.
var pairWorkload = extraRow("queries_pair", "SQL queries in a row from a second guest", queriesFromGuest, bare, current)

// queries reports the mean, because a client that sends queries in a row waits for their sum.
func queries(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
	times, err := c.Queries(ctx)
	var sum float64
	for _, t := range times {
		sum += t
	}
	return sample{latency: sum / float64(len(times)), latencyP99: quantile(times, 0.99)}, err
}

func queriesFromGuest(ctx context.Context, _ *testbed.Bed, c load.Client) (sample, error) {
	mean, err := c.QueriesFromGuest(ctx)
	return sample{latency: mean}, err
}

// inApplication returns a workload for a database's turn, which gives the variant's application a turn at the same
// time. Each turn checks that its guest has stayed protected.
func (l *overheadLabs) inApplication(v variant, w workload, round int) workload {
	return newRow(w.name, w.how, func(ctx context.Context, _ *testbed.Bed, _ load.Client) (sample, error) {
		s, err := l.guests[v.application()].turn(ctx, w, round)
		if err != nil {
			return nil, fmt.Errorf("in the application's guest: %w", err)
		}
		return s, nil
	})
}
