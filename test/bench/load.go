package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// load measures a busy guest and a limited link. It runs the current source and an earlier release in two labs that take
// turns, so that both see the same machine.
var load = section{name: "load", limit: 60 * time.Minute, run: measureLoad}

var (
	loadAgainst  = flag.String("against", "07082d03", "the commit of the release to compare with")
	loadRounds   = flag.Int("load-rounds", 3, "section load: number of rounds")
	loadSeconds  = flag.Int("load-seconds", 5, "section load: duration of each workload")
	loadMaxPause = flag.String("max-pause", "", "section load: --max-pause for the current source (default: hamgr's)")
)

// loadFigure is derived from one round of the current source and of the release.
type loadFigure struct {
	name, unit string
	target     *Target
	how        string
	value      func(t loadRound) float64
	relative   bool // the target applies to the ratio between the current source and the release
}

var loadFigures = []loadFigure{
	{"latency", "ms more", AtMost(0.75), "nginx, one request at a time, 20 a second: median", added("latency"), true},
	{"busy_latency", "ms more", nil, "the same beside a busy loop on one of two vCPUs", added("busy_latency"), false},
	{"busy_latency_ratio", "of an idle guest's", AtMost(2), "added latency beside the busy loop, relative to none",
		func(t loadRound) float64 { return added("busy_latency")(t) / added("latency")(t) }, false},
	{"busy_loop", "of unprotected", AtLeast(0.7), "speed of that loop", ofUnprotected("busy_loop"), false},
	{"nginx_8", "of unprotected", AtLeast(1.5), "wrk, 8 clients", ofUnprotected("nginx_8"), true},
	{"pgbench", "of unprotected", AtLeast(1.5), "pgbench, 8 clients, scale 8", ofUnprotected("pgbench"), true},
	{"half_load_latency", "ms more", AtMost(0.25), half + "median" + due, added("half_load_latency"), true},
	{"half_load_served", "answered", AtLeast(0.99), half + "share that was answered",
		func(t loadRound) float64 { return t.with["half_load_served"] }, false},
	{"nginx_traffic", "of whole pages", AtMost(0.1), "checkpoint bytes, relative to 4,112 for each dirty page",
		func(t loadRound) float64 { return t.with["nginx_8_traffic"] }, false},
	{"pgbench_traffic", "of whole pages", AtMost(0.1), "checkpoint bytes, relative to 4,112 for each dirty page",
		func(t loadRound) float64 { return t.with["pgbench_traffic"] }, false},
	{"nginx_wire", "MB/s", nil, "all that the guest's host sends on the cluster network",
		func(t loadRound) float64 { return t.with["nginx_8_wire"] }, false},
	{"pgbench_wire", "MB/s", nil, "all that the guest's host sends on the cluster network",
		func(t loadRound) float64 { return t.with["pgbench_wire"] }, false},
	{"nginx_1gbit", "of an unlimited link", AtLeast(0.9), "wrk, 8 clients, over 1 Gbit/s", limited("nginx_8"), false},
	{"pgbench_1gbit", "of an unlimited link", AtLeast(0.9), "pgbench over 1 Gbit/s", limited("pgbench"), false},
}

func added(name string) func(loadRound) float64 {
	return func(t loadRound) float64 { return t.with[name] - t.without[name] }
}

func ofUnprotected(name string) func(loadRound) float64 {
	return func(t loadRound) float64 { return t.with[name] / t.without[name] }
}

func limited(name string) func(loadRound) float64 {
	return func(t loadRound) float64 { return t.gigabit[name] / t.with[name] }
}

func measureLoad(ctx context.Context, r *run) error {
	release, err := testbed.Released(ctx, *loadAgainst)
	if err != nil {
		return err
	}
	var labs []*loadLab
	for _, version := range []struct{ name, program string }{{"current", ""}, {"release", release.Program}} {
		bed, err := testbed.Up(ctx, testbed.Options{
			Hosts: 3, Debian: true, Out: filepath.Join(r.out, version.name), Program: version.program,
			Programs: []string{"test/bench/workload"}, Progress: io.Discard,
		})
		if err != nil {
			return err
		}
		defer bed.Down()
		labs = append(labs, &loadLab{workloadLab: workloadLab{run: r, Bed: bed}, name: version.name})
	}
	if *loadMaxPause != "" {
		labs[0].flags = []string{"--max-pause", *loadMaxPause}
	}
	r.say("two labs of three hosts, each with a tuned Debian guest from virt-install")
	prepared := make(chan error, 1)
	go func() { prepared <- labs[1].prepare(ctx) }()
	if err := errors.Join(labs[0].prepare(ctx), <-prepared); err != nil {
		return err
	}
	r.say("measuring")
	for i := range *loadRounds {
		for _, l := range labs {
			if err := l.round(ctx); err != nil {
				return fmt.Errorf("%s, round %d: %w", l.name, i+1, err)
			}
		}
	}
	errs := []error{addLoadFigures(r, labs[0].rounds, labs[1].rounds)}
	r.say("a memory burst in each lab")
	for _, l := range labs {
		errs = append(errs, l.burst(ctx))
	}
	return errors.Join(errs...)
}

func addLoadFigures(r *run, current, release []loadRound) (err error) {
	for _, f := range loadFigures {
		var now, before []float64
		for i := range current {
			now, before = append(now, f.value(current[i])), append(before, f.value(release[i]))
		}
		figure := Figure{Name: f.name + "_current", Value: median(now), Unit: f.unit, Samples: len(now), How: f.how}
		figure.Parts = map[string]float64{"min": quantile(now, 0), "max": quantile(now, 1)}
		old := figure
		old.Name, old.Value = f.name+"_release", median(before)
		old.Parts = map[string]float64{"min": quantile(before, 0), "max": quantile(before, 1)}
		if !f.relative {
			figure.Target = f.target
		}
		err = errors.Join(err, r.Add(old), r.Add(figure))
		if f.relative {
			ratio := Figure{Name: f.name, Value: figure.Value / old.Value, Unit: "of the release's", Target: f.target}
			ratio.Samples, ratio.How = len(now), f.how
			err = errors.Join(err, r.Add(ratio))
		}
	}
	return err
}
