package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// overhead measures what protection costs a Debian guest. Each variant has its own guest, which is suspended except
// during its turns. A turn is one workload of a few seconds, so that the machine's speed changes little between the
// turns that are compared.
var overhead = section{name: "overhead", limit: 2 * time.Hour, run: measureOverhead}

var (
	overheadRounds = flag.Int("rounds", 6, "section overhead: number of rounds; a verdict needs 5, and all intervals 6")
	extraRounds    = flag.Int("extra-rounds", 6,
		"section overhead: the most rounds with voice, two guests, slow links, disk writes and large TCP buffers")
	overheadSeconds = flag.Int("seconds", 2,
		"section overhead: duration of each workload after its warm-up, except for wrk, pgbench and voice")
	wrkSeconds    = flag.Int("wrk-seconds", 3, "section overhead: least duration of the rows nginx_8 and nginx_64")
	overheadLimit = flag.Duration("time-limit", 0,
		"section overhead: repeat no row after this time, which includes the boots; 0 for no limit")
)

// mostFailures is the number of consecutive failed turns after which a variant is given up.
const mostFailures = 3

// contestants are the guests that take turns.
type contestants interface {
	// start creates the guests of some variants, and leaves them suspended. It returns an error or nil for each.
	start(ctx context.Context, list []variant) []error
	turn(ctx context.Context, v variant, w workload, round int) (sample, error)
	remove(ctx context.Context, v variant) error
}

// overheadRun schedules the turns, and collects their results. No failure ends it.
type overheadRun struct {
	*run
	guests   contestants
	chosen   selection
	results  results
	started  []variant       // those that have a guest
	strikes  map[variant]int // consecutive failures
	failures []error
}

func newOverheadRun(r *run, guests contestants, chosen selection) *overheadRun {
	return &overheadRun{run: r, guests: guests, chosen: chosen, results: results{}, strikes: map[variant]int{}}
}

func measureOverhead(ctx context.Context, r *run) error {
	if *overheadRounds < 1 || *overheadSeconds < 1 {
		return errors.New("-rounds and -seconds must be at least 1")
	}
	chosen, err := parseSelection(*overheadRows, *overheadVariants)
	if err != nil {
		return err
	}
	labs, err := newOverheadLabs(ctx, r, chosen)
	if err != nil {
		return err
	}
	defer labs.down()

	o := newOverheadRun(r, labs, chosen)
	err = o.measureStages(ctx)
	fmt.Print("\n", o.results.markdown(r.Versions[released.name]))
	return err
}

func (o *overheadRun) measureStages(ctx context.Context) error {
	for i, stage := range stages {
		if ctx.Err() != nil {
			break
		}
		o.removeAllBut(ctx, o.guestsOf(slices.Concat(stages[i:]...)...))
		o.startMissing(ctx, o.guestsOf(stage...))
		o.measureStage(ctx, stage)
	}
	return errors.Join(append(o.failures, ctx.Err())...)
}

// variantsOf returns the variants that take part in any of the workloads, in the order of their turns.
func (o *overheadRun) variantsOf(workloads ...workload) []variant {
	return slices.DeleteFunc(slices.Clone(variants), func(v variant) bool {
		return o.strikes[v] >= mostFailures || len(o.chosen.filter(v, workloads)) == 0
	})
}

// guestsOf adds the applications that the workloads need to variantsOf.
func (o *overheadRun) guestsOf(workloads ...workload) []variant {
	guests := o.variantsOf(workloads...)
	if slices.Contains(rowNames(workloads), pairWorkload.name) {
		for _, v := range o.variantsOf(pairWorkload) {
			guests = append(guests, v.application())
		}
	}
	return slices.DeleteFunc(guests, func(v variant) bool { return o.strikes[v] >= mostFailures })
}

func (o *overheadRun) removeAllBut(ctx context.Context, needed []variant) {
	var kept []variant
	for _, v := range o.started {
		if slices.Contains(needed, v) {
			kept = append(kept, v)
		} else {
			o.fail("remove "+v.name, o.guests.remove(ctx, v))
		}
	}
	o.started = kept
}

func (o *overheadRun) startMissing(ctx context.Context, needed []variant) {
	missing := slices.DeleteFunc(needed, func(v variant) bool { return slices.Contains(o.started, v) })
	o.started = append(o.started, missing...)
	for i, err := range o.guests.start(ctx, missing) {
		if err != nil {
			o.fail("start "+missing[i].name, err)
			o.strikes[missing[i]] = mostFailures
		}
	}
}

func (o *overheadRun) measureStage(ctx context.Context, stage []workload) {
	for round := 1; round <= *overheadRounds; round++ {
		for _, w := range stage {
			if ctx.Err() != nil || len(o.variantsOf(w)) == 0 || w.extra && round > *extraRounds {
				continue
			}
			if round > 1 && *overheadLimit > 0 && time.Since(o.began) > *overheadLimit {
				o.say("-time-limit has passed, so round %d of %s and the later ones are left out", round, w.name)
				return
			}
			o.removeAllBut(ctx, o.guestsOf(allWorkloads()...)) // A guest that was given up may still be running.
			o.measureRow(ctx, w, round)
			o.fail("save the results", o.save())
		}
	}
}

// measureRow gives each variant one turn. Every other round runs backwards, so that a drift favours none of them.
func (o *overheadRun) measureRow(ctx context.Context, w workload, round int) {
	o.say("%s, round %d", w.name, round)
	order := o.variantsOf(w)
	if round%2 == 0 {
		slices.Reverse(order)
	}
	for _, v := range order {
		if w.name == pairWorkload.name && o.strikes[v.application()] >= mostFailures {
			continue // The variant can still take part in the other rows.
		}
		s, err := o.guests.turn(ctx, v, w, round)
		if err != nil {
			o.fail(w.name+", "+v.name, err)
			o.strikes[v]++
			continue
		}
		o.strikes[v] = 0
		o.say("  %s: %v", v.name, s)
		o.results.add(w.name, v.name, round, s)
	}
}

// save writes the results so far to overhead.json and overhead.md.
func (o *overheadRun) save() error {
	return errors.Join(o.results.summarize(o.Report), o.Write(filepath.Dir(o.out)),
		os.WriteFile(o.out+".md", []byte(o.results.markdown(o.Versions[released.name])), 0o644))
}

// fail records an error, if there is one.
func (o *overheadRun) fail(what string, err error) {
	if err != nil {
		o.say("failed: %s: %v", what, err)
		o.failures = append(o.failures, fmt.Errorf("%s: %w", what, err))
	}
}
