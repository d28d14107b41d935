package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestStarvedRunsAreRepeatedUnlessUnsafe(t *testing.T) {
	run := func(taken float64, f fate) verdict {
		return verdict{CPUTaken: taken, Guests: []*fate{{}, &f}, injected: time.Now()}
	}
	const fed, starved = 0.3, 0.4
	var slow, lostWrites fate
	slow.disturbed("clients got no response for too long")
	slow.silences++
	lostWrites.disturbed("clients got no response for too long")
	lostWrites.broken("its disks lack what it had called written")
	interrupted, unprepared, damaged := run(starved, fate{}), run(starved, fate{}), run(starved, lostWrites)
	interrupted.Error, damaged.Error = "not undone", "not undone"
	unprepared.Error, unprepared.injected = "start the twin", time.Time{}
	unready := verdict{CPUTaken: starved, Guests: []*fate{{Unserved: "before the run"}}}
	unreadyAndDamaged := verdict{CPUTaken: starved, Guests: []*fate{{Unserved: "before the run"}, &lostWrites}}

	for name, c := range map[string]struct {
		first             verdict // Later attempts pass.
		repeats, attempts int
		passes            bool
	}{
		"a pass":                     {run(fed, fate{}), 2, 1, true},
		"a long outage":              {run(fed, slow), 2, 1, false},
		"a starved pass":             {run(starved, fate{}), 2, 2, true},
		"a starved outage":           {run(starved, slow), 2, 2, true},
		"an outage without a core":   {run(fed, fate{Count: 1, harmless: 1, silences: 1, waited: starvedVCPU}), 2, 2, true},
		"a move without a core":      {run(fed, fate{Count: 2, harmless: 2, silences: 1, waited: starvedVCPU}), 2, 1, false},
		"no repeats":                 {run(starved, slow), 0, 1, false},
		"a missed fault":             {run(starved, fate{Unjudged: []string{faultGap + "missed", ledgerWasReset}}), 2, 2, true},
		"a failed preparation":       {unprepared, 2, 2, true},
		"a guest is not ready":       {unready, 2, 2, true},
		"lost writes before a fault": {unreadyAndDamaged, 2, 1, false},
		"lost writes":                {run(starved, lostWrites), 2, 1, false},
		"lost writes, then an error": {damaged, 2, 1, false},
		"unchecked frames":           {run(starved, fate{Unjudged: []string{"frames: none were recorded"}}), 2, 1, false},
		"no recovery":                {run(starved, fate{Unserved: "not protected"}), 2, 1, false},
		"an error after the fault":   {interrupted, 2, 1, false},
	} {
		r, attempts := newReport(options{}, "stock", 3), 0
		must(t, r.addRun(c.repeats, func(n int) (verdict, error) {
			if attempts++; n == 1 {
				return c.first, nil
			}
			return run(fed, fate{}), nil
		}))
		if attempts != c.attempts || (r.err() == nil) != c.passes || r.Runs+r.NoVerdict != 1 {
			t.Errorf("%s: got %d attempts and the result %v, want %d and success: %v", name, attempts, r.err(), c.attempts, c.passes)
		}
		if strings.HasPrefix(name, "lost writes") && r.Violations == 0 {
			t.Errorf("%s: the report has no violation", name)
		}
	}
}

func TestGuestThatIsGoneBeforeTheRunIsUnsafe(t *testing.T) {
	for phase, want := range map[core.Phase]bool{core.Lost: false, core.Off: false, core.Syncing: true} {
		f := &fate{story: []standing{{Phase: core.Protected}, {Phase: phase}}}
		f.checkNotGone()
		if v := (verdict{Error: "start the twin", Guests: []*fate{f}}); v.provedSafe() != want {
			t.Errorf("%s: got the violations %q, want a safe run: %v", phase, f.Violations, want)
		}
	}
}

func TestRepeatsAreBounded(t *testing.T) {
	r := newReport(options{}, "stock", 3)
	r.add(verdict{})
	for run := 1; run <= noVerdicts+1; run++ {
		err := r.addRun(2, func(int) (verdict, error) { return verdict{CPUTaken: 1}, nil })
		if len(r.Starved) != 3*run || r.err() == nil || (err != nil) != (run > noVerdicts) {
			t.Errorf("run %d: got %d attempts in all, the result %v and the error %v", run, len(r.Starved), r.err(), err)
		}
	}
}

func TestOnlyOtherProgramsStarveARun(t *testing.T) {
	const self = 20
	proc := t.TempDir()
	must(t, os.WriteFile(filepath.Join(proc, "stat"), []byte("cpu  9000 100 200 500 100 0 100 700 0 0\n"), 0o600))
	for _, p := range []struct{ pid, parent, flags, ticks int }{
		{1, 0, 0, 25}, {10, 1, 0, 50}, {11, 10, 0, 100},
		{2, 0, kernelThread, 1000}, {3, 2, kernelThread, 1000}, {self, 10, 0, 1000}, {21, self, 0, 1000}, {22, 21, 0, 1000},
	} {
		dir := filepath.Join(proc, fmt.Sprint(p.pid))
		stat := fmt.Sprintf("%d (a b) R %d 0 0 0 0 %d 0 0 0 0%s%s\n",
			p.pid, p.parent, p.flags, strings.Repeat(fmt.Sprint(" ", p.ticks), 4), strings.Repeat(" 0", 35))
		must(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "stat"), []byte(stat), 0o600)))
	}
	want := cpuTimes{total: 107, idle: 6, others: 7 + 1 + 2 + 4}
	if got, err := readCPU(proc, self); got != want || err != nil {
		t.Errorf("got %+v (%v), want %+v", got, err, want)
	}
}

func TestWorstPeriodCounts(t *testing.T) {
	for name, c := range map[string]struct {
		samples []cpuTimes // at the start, after each period, and at the end
		want    float64
	}{
		"one bad period":       {[]cpuTimes{{0, 0, 0}, {10, 0, 5}, {20, 0, 5}, {21, 0, 5}}, 0.5},
		"the last period":      {[]cpuTimes{{0, 0, 0}, {10, 0, 0}, {20, 0, 8}, {26, 0, 12}}, 0.75},
		"time to spare":        {[]cpuTimes{{0, 0, 0}, {10, 2, 5}, {20, 4, 10}, {21, 4, 10}}, 0},
		"a command at the end": {[]cpuTimes{{0, 0, 0}, {10, 0, 0}, {20, 0, 0}, {26, 0, 4}}, 0.25},
	} {
		synctest.Test(t, func(t *testing.T) {
			stop := watchCPU(t.Context(), func() (next cpuTimes, err error) {
				next, c.samples = c.samples[0], c.samples[1:]
				return next, nil
			})
			time.Sleep(2*cpuPeriod + time.Second)
			if got, err := stop(); got != c.want || err != nil {
				t.Errorf("%s: got the share %v (%v), want %v", name, got, err, c.want)
			}
		})
	}
}
