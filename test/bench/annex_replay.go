package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/test/bench/annex"
)

// replays measures Figure A.5.
func (a *annexResult) replays(ctx context.Context, r *run) error {
	const times = 15
	r.say("replay of logs")
	var errs []error
	for _, f := range annex.Functions {
		took := make([][]float64, len(annex.Intervals))
		for range times {
			list, err := annex.ReplayTime(f)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("replay of a %v: %w", f, err)
			}
			for i, t := range list {
				took[i] = append(took[i], ms(t))
			}
		}
		parts := map[string]float64{"published": published.replay[1]}
		for i, interval := range annex.Intervals {
			a.replay[f] = append(a.replay[f], median(took[i]))
			parts[fmt.Sprint("log_of_", interval)] = median(took[i])
		}
		errs = append(errs, r.Add(Figure{
			Name:  fmt.Sprintf("A.5: replay of %v, %v", annex.Intervals[len(took)-1], f),
			Value: median(took[len(took)-1]), Unit: "ms", Samples: times, Parts: parts,
			How: fmt.Sprintf(
				"from when the backup gets a log that was kept back, of %d packets a second, "+
					"until it has handled it; without that it is always up to date", annex.PerSecond),
		}))
	}
	return errors.Join(errs...)
}
