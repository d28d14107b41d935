package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"time"
)

// decision compares the time from a power-off to the managers' decision with that of the release.
var decision = section{name: "decision", limit: 30 * time.Minute, run: measureDecision}

var powerOffs = flag.Int("power-offs", 5, "section decision: power-offs in each of its four labs")

func measureDecision(ctx context.Context, r *run) error {
	release, err := r.release(ctx)
	if err != nil {
		return err
	}
	var errs []error
	times := map[variant][]float64{}
	// This order cancels out a steady drift in the machine's speed.
	for i, v := range []variant{current, released, released, current} {
		if ctx.Err() != nil {
			break
		}
		program := ""
		if v == released {
			program = release.Program
		}
		measured, err := r.decisions(ctx, fmt.Sprint(i+1, "-", v.name), program)
		times[v], errs = append(times[v], measured...), append(errs, err)
	}
	const how = "from a power-off to the time in the failover's Raft entry, with default settings"
	return errors.Join(errors.Join(errs...),
		r.Add(medianOf("decision.current", "ms", how, times[current])),
		r.Add(medianOf("decision.release", "ms", how, times[released])),
		r.Add(ratioOf("decision.current / decision.release", times[current], times[released], AtMost(1.1))))
}

// decisions measures the power-offs of one lab, in milliseconds. After an error, it returns the earlier results.
func (r *run) decisions(ctx context.Context, name, program string) (times []float64, err error) {
	p, err := r.labOf(ctx, program, filepath.Join(r.out, name), 128)
	if err != nil {
		return nil, err
	}
	defer p.Down()
	if _, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return nil, err
	}
	for range *powerOffs {
		o, err := p.minimal().losePower(ctx, known)
		if err != nil {
			return times, fmt.Errorf("%s: %w", name, err)
		}
		r.say("%s: decision after %.1f ms, response after %.0f ms (leader lost: %v)", name, o.detect, o.first, o.leader)
		times = append(times, o.detect)
	}
	return times, nil
}
