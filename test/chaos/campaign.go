package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// steps are those of a run.
func (o *options) steps(n int) ([]step, error) {
	if o.schedule != "" {
		files := strings.Split(o.schedule, ",")
		return readSchedule(files[(n-1)%len(files)], o.use, o.guests())
	}
	steps := draw(o.use, o.guests(), o.seed, n)
	for _, s := range steps {
		if s.fault.NeedsStandby(s.On) && !o.hasStandby(s.Guest) {
			for i := range steps { // A second fault may be meant for the same guest.
				if steps[i].Guest == s.Guest {
					steps[i].Guest = o.guests()[0]
				}
			}
		}
	}
	return steps, nil
}

// noVerdicts is how many runs without a verdict a campaign continues after. Even one makes it fail in the end.
const noVerdicts = 3

// campaign does the runs. The report is there in any case.
func (o *options) campaign(ctx context.Context, schedule func(run int) ([]step, error)) (r *report, err error) {
	r = newReport(*o, o.hosts, o.nodes)
	if _, err := named(o.use, swappedOut); err == nil {
		removeSwap, err := addSwap(o.out)
		if err != nil { // then nothing is swapped out, and the report says so
			fmt.Fprintln(o.progress, err)
		}
		defer removeSwap()
	}
	var w *world
	defer func() {
		if w != nil {
			w.Down()
		}
	}()
	for n := 1; n <= o.runs && len(r.Failed) < o.failures; n++ {
		steps, err := schedule(n)
		if err != nil {
			return r, err
		}
		err = r.addRun(o.repeats, func(attempt int) (v verdict, err error) {
			if w == nil {
				if w, err = newWorld(ctx, *o, o.progress); err != nil {
					return v, err
				}
			}
			if v, err = o.attempt(ctx, w, n, attempt, steps); err == nil && v.needsNewLab() {
				w.Down()
				w = nil
				os.MkdirAll(v.Evidence, 0o755)
				os.Rename(filepath.Join(o.out, "logs"), filepath.Join(v.Evidence, "logs")) // there are none if hosts never came up
			}
			return v, err
		})
		if err != nil {
			return r, err
		}
		if err := r.write(o.out); err != nil {
			return r, err
		}
	}
	if w != nil && o.finish {
		err = w.finish(ctx, o.progress)
	}
	return r, err
}

// attempt does run n once, prints the result, and keeps the evidence if it ended badly. An error ends the campaign.
func (o *options) attempt(ctx context.Context, w *world, n, attempt int, steps []step) (verdict, error) {
	began := time.Now()
	stopWatching := watchCPU(ctx, func() (cpuTimes, error) { return readCPU("/proc", os.Getpid()) })
	v, err := w.once(ctx, n, o.seed, steps)
	taken, cpuErr := stopWatching()
	if ctx.Err() != nil { // what happened then says nothing
		return v, ctx.Err()
	}
	if v.CPUTaken = taken; cpuErr != nil {
		fmt.Fprintln(o.progress, "starvation may have gone unnoticed:", cpuErr)
	}
	if err != nil {
		v.Error = err.Error()
	}
	if v.over() || v.needsNewLab() {
		v.Evidence = filepath.Join(o.out, fmt.Sprint("run", n))
		if attempt > 1 {
			v.Evidence += fmt.Sprint("-attempt", attempt)
		}
		if err := w.keep(v, v.Evidence); err != nil {
			fmt.Fprintln(o.progress, "not all evidence could be kept:", err)
		}
	}
	fmt.Fprintf(o.progress, "%3d/%d %s; %.0f s\n", n, o.runs, v.line(), time.Since(began).Seconds())
	return v, nil
}

// addRun calls attempt until its result counts, and adds that result. A run that is still starved after the given
// number of repeats has no verdict. With no repeats, starvation is ignored.
func (r *report) addRun(repeats int, attempt func(n int) (verdict, error)) error {
	for n := 1; ; n++ {
		v, err := attempt(n)
		switch {
		case err != nil:
			return err
		case repeats > 0 && v.starved() && v.provedSafe():
			if r.Starved = append(r.Starved, v); n <= repeats {
				continue
			}
		case v.Error == "" || v.bad():
			r.add(v)
			return nil
		}
		if r.NoVerdict++; r.NoVerdict > noVerdicts {
			return r.err()
		}
		return nil
	}
}
