package main

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// idle is what hamgr takes of hosts without guests.
func (r *run) idle(ctx context.Context, b *testbed.Bed) error {
	used := func() (ms map[string]float64, err error) {
		ms = map[string]float64{}
		for _, name := range b.Nodes() {
			if ms[name], err = processorTime(ctx, b.Host(name), "hamgr"); err != nil {
				return nil, err
			}
		}
		return ms, nil
	}
	time.Sleep(idleRest)
	from := time.Now()
	before, err := used()
	if err != nil {
		return err
	}
	time.Sleep(idleTime)
	after, err := used()
	if err != nil {
		return err
	}
	took, parts, most := float64(time.Since(from).Milliseconds()), map[string]float64{}, 0.0
	for name, ms := range after {
		parts[name] = 100 * (ms - before[name]) / took
		most = max(most, parts[name])
	}
	return r.Add(Figure{Name: "idle_node_cpu_percent", Value: most, Unit: "%", Samples: len(parts), Parts: parts,
		How: "processor time of hamgr on the busiest of three hosts, all managers, without a guest; in percent of one core"})
}
