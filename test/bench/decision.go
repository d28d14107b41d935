package main

import (
	"context"
	"flag"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
)

// decision compares the managers' decision after a power failure, and the later steps of the failover, with the
// release's. The guest writes to its disk, which the failover has to flush.
var decision = section{name: "decision", limit: 40 * time.Minute, run: measureDecision}

var powerOffs = flag.Int("power-offs", 5, "sections decision and upload: power failures in each lab")

func measureDecision(ctx context.Context, r *run) error {
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) {
		return r.failoverCosts(ctx, v, program)
	})
}

// failoverCosts returns the median time of each step over the power failures of one lab.
func (r *run) failoverCosts(ctx context.Context, v variant, program string) ([]cost, error) {
	p, err := r.labOf(ctx, program, filepath.Join(r.out, v.name), 128, image.Disk{SizeMiB: 64})
	if err != nil {
		return nil, err
	}
	defer p.Down()
	if _, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return nil, err
	}

	measured := timings{}
	for range *powerOffs {
		o, err := p.minimal().losePower(ctx, known)
		if err != nil {
			return nil, err
		}
		r.say("%s: decision after %.1f ms, response after %.0f ms (leader lost: %v)",
			v.name, o.detect, o.first, o.leader)
		measured.addSteps(o)
		measured.add(firstResponse, o.first)
	}

	var costs []cost
	for _, step := range []timing{untilDecision, untilResume, firstResponse} {
		costs = append(costs, cost{name: step.name, unit: "ms", how: step.how, value: median(measured[step])})
	}
	return costs, nil
}
