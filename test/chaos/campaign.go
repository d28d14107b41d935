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
		if w == nil {
			if w, err = newWorld(ctx, *o, o.progress); err != nil {
				return r, err
			}
		}
		steps, err := schedule(n)
		if err != nil {
			return r, err
		}
		began := time.Now()
		v, err := w.once(ctx, n, o.seed, steps)
		if ctx.Err() != nil { // what happened then says nothing
			return r, ctx.Err()
		}
		if err != nil {
			err = fmt.Errorf("run %d, %v: %w", n, steps, err)
			if r.NoVerdict++; r.NoVerdict > noVerdicts {
				return r, err
			}
			fmt.Fprintln(o.progress, "no verdict, and new hosts:", err)
			w.Down()
			w = nil
			os.Rename(filepath.Join(o.out, "logs"), filepath.Join(o.out, fmt.Sprintf("run%d-logs", n)))
			continue
		}
		if v.over() {
			v.Evidence = filepath.Join(o.out, fmt.Sprintf("run%d", n))
			if err := w.keep(v, v.Evidence); err != nil {
				fmt.Fprintln(o.progress, "not all evidence could be kept:", err)
			}
		}
		if v.needsNewLab() {
			w.Down()
			w = nil
			os.Rename(filepath.Join(o.out, "logs"), filepath.Join(v.Evidence, "logs")) // there are none if hosts never came up
		}
		r.add(v)
		fmt.Fprintf(o.progress, "%3d/%d %s; %.0f s\n", n, o.runs, v.line(), time.Since(began).Seconds())
		if err := r.write(o.out); err != nil {
			return r, err
		}
	}
	if w != nil && o.finish {
		err = w.finish(ctx, o.progress)
	}
	return r, err
}
