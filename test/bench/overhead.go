package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// overhead measures what protection costs a tuned Debian guest. In each round, the variants take turns on that one
// guest in a shuffled order, so that changes in the machine's speed affect them alike.
var overhead = section{name: "overhead", limit: 2 * time.Hour, run: measureOverhead}

var (
	overheadRounds = flag.Int("rounds", 6, "section overhead: number of rounds; a verdict needs 5, and all intervals 6")
	extraRounds    = flag.Int("extra-rounds", 6,
		"section overhead: the most rounds with restart mode, slow links, disk writes and large TCP buffers")
	overheadSeconds = flag.Int("seconds", 3, "section overhead: duration of each workload, except for wrk")
	wrkSeconds      = flag.Int("wrk-seconds", 10, "section overhead: least duration of the rows nginx_8 and nginx_64")
)

// turnLimit bounds one turn, including its initial sync.
const turnLimit = 5 * time.Minute

func measureOverhead(ctx context.Context, r *run) error {
	if *overheadRounds < 1 || *overheadSeconds < 1 {
		return errors.New("-rounds and -seconds must be at least 1")
	}
	chosen, err := parseSelection(*overheadRows, *overheadVariants)
	if err != nil {
		return err
	}
	l, err := newOverheadLab(ctx, r, chosen)
	if err != nil {
		return err
	}
	defer l.Down()
	if err := l.prepare(ctx); err != nil {
		return err
	}
	l.warmUp(ctx)
	for round := 1; round <= *overheadRounds && ctx.Err() == nil; round++ {
		l.round(ctx, round, round <= *extraRounds)
	}
	return errors.Join(append(l.failures, ctx.Err())...)
}

// round gives each variant one turn, and saves the results after each. A failed turn does not end the benchmark.
func (l *overheadLab) round(ctx context.Context, round int, extra bool) {
	l.client.Seed = uint64(round)
	for _, i := range rand.New(rand.NewPCG(l.client.Seed, 0)).Perm(len(variants)) {
		v := variants[i]
		if ctx.Err() != nil || v.extra && !extra || len(l.chosen.filter(v, allWorkloads())) == 0 {
			continue
		}
		l.say("round %d of %d: %s", round, *overheadRounds, v.name)
		l.fail(v.name, l.turn(ctx, v, extra))
		l.fail("summarize the results", l.results.summarize(l.Report))
		l.fail("save the results", l.Write(filepath.Dir(l.out)))
	}
}

// turn measures one variant. A backup host runs a routine trial load soon after the initial sync.
func (l *overheadLab) turn(ctx context.Context, v variant, extra bool) error {
	return l.inNewCluster(ctx, v, func(ctx context.Context, trial trialLoad) error {
		if v.mode == buffer {
			for _, w := range l.chosen.filter(v, []workload{trialWorkload}) {
				l.measureTrial(ctx, v, w, trial)
			}
			if err := trial.awaitPass(ctx); err != nil {
				return err
			}
		}
		return l.measureSteadyState(ctx, v, extra)
	})
}

// inNewCluster calls measure while the guest runs as the variant requires.
func (l *overheadLab) inNewCluster(
	ctx context.Context, v variant, measure func(context.Context, trialLoad) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, turnLimit)
	defer cancel()
	if err := l.resetCluster(ctx, v); err != nil {
		return err
	}
	trial := l.nextTrialLoad()
	if v.mode == unprotected {
		return measure(ctx, trial)
	}
	err := l.guest().whileProtected(ctx, v.mode, func() error { return measure(ctx, trial) }, "--backup", "h2")
	if err != nil {
		l.abandonTurn(ctx)
	}
	return err
}

func (l *overheadLab) measureSteadyState(ctx context.Context, v variant, extra bool) error {
	// The guest catches up after its initial sync or the trial load.
	if err := wait.Sleep(ctx, time.Second); err != nil {
		return err
	}
	l.measureAll(ctx, v, mainWorkloads)
	if !extra {
		return nil
	}
	if v.mode == buffer {
		l.measureAll(ctx, v, linkWorkloads)
	}
	l.measureAll(ctx, v, ioWorkloads)
	return nil
}

func (l *overheadLab) measureAll(ctx context.Context, v variant, workloads []workload) {
	for _, w := range l.chosen.filter(v, workloads) {
		if ctx.Err() != nil {
			return
		}
		trial := l.nextTrialLoad()
		overlaps := trial.running()
		s, err := l.measure(ctx, v, w, l.client)
		if err == nil && (overlaps || trial.running() || trial.passed()) {
			err = errors.New("a trial load ran during a measurement of the steady state")
		}
		l.record(w.name, v.name, s, err)
	}
}

func (l *overheadLab) record(workload, variant string, s sample, err error) {
	if err != nil {
		l.fail(workload+", "+variant, err)
		return
	}
	l.say("  %s: %v", workload, s)
	l.results.add(workload, variant, s)
}

// fail records an error, if there is one.
func (l *overheadLab) fail(what string, err error) {
	if err != nil {
		l.say("failed: %s: %v", what, err)
		l.failures = append(l.failures, fmt.Errorf("%s: %w", what, err))
	}
}
