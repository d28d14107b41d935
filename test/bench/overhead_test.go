package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// fakeGuests records a start as +name, a removal as -name, and a turn as name:round.
type fakeGuests struct {
	calls   []string
	failing string // the calls that fail
}

func (f *fakeGuests) call(name string) error {
	f.calls = append(f.calls, name)
	if slices.Contains(strings.Fields(f.failing), name) {
		return errors.New("broken")
	}
	return nil
}

func (f *fakeGuests) start(_ context.Context, list []variant) (errs []error) {
	for _, v := range list {
		errs = append(errs, f.call("+"+v.name))
	}
	return errs
}

func (f *fakeGuests) turn(_ context.Context, v variant, _ workload, round int) (sample, error) {
	return sample{latency: 7}, f.call(fmt.Sprint(v.name, ":", round))
}

func (f *fakeGuests) remove(_ context.Context, v variant) error { return f.call("-" + v.name) }

func TestScheduleOfTurns(t *testing.T) {
	defer func(limit time.Duration) { *overheadLimit = limit }(*overheadLimit)
	*overheadLimit = 22 * time.Minute
	defer func(all, extra int) { *overheadRounds, *extraRounds = all, extra }(*overheadRounds, *extraRounds)
	*overheadRounds, *extraRounds = 5, 1
	const fiveTurns = "lean:1 lean:2 lean:3 lean:4 lean:5"
	for name, c := range map[string]struct {
		rows, variants, failing, want string
		elapsed                       time.Duration
	}{
		"a guest that does not start is left out": {
			rows: "idle", variants: "lean,release", failing: "+release",
			want: "+lean +release -release " + fiveTurns + " -lean",
		},
		"the order alternates until a guest is given up": {
			rows: "idle", variants: "lean,release", failing: "release:1 release:2 release:3",
			want: "+lean +release lean:1 release:1 release:2 lean:2 lean:3 release:3 -release lean:4 lean:5 -lean",
		},
		"scattered failures and extra rows": {
			rows: "idle,random_writes", variants: "lean", failing: "lean:1 lean:2 lean:4",
			want: "+lean " + fiveTurns + " lean:1 -lean",
		},
		"an application exists only for its row": {
			rows: "queries_pair,idle", variants: "current,unprotected,lean", failing: "+unprotected-app", elapsed: time.Hour,
			want: "+current +unprotected +current-app +unprotected-app -unprotected-app current:1 -current-app " +
				"+lean lean:1 current:1 unprotected:1 -current -unprotected -lean",
		},
		"each row has one round after the time limit": {
			rows: "four_disks,daemons_idle,idle", variants: "current,lean", elapsed: time.Hour,
			want: "+current-4 current-4:1 -current-4 +current current:1 +lean lean:1 current:1 -current -lean",
		},
	} {
		t.Run(name, func(t *testing.T) {
			chosen, err := parseSelection(c.rows, c.variants)
			must(t, err)
			r := &run{Report: &Report{Section: "o"}, out: t.TempDir() + "/o", began: time.Now().Add(-c.elapsed)}
			guests := &fakeGuests{failing: c.failing}
			if err := newOverheadRun(r, guests, chosen).measureStages(t.Context()); (err == nil) != (c.failing == "") {
				t.Errorf("got error %v, want one only for the failures %q", err, c.failing)
			}
			if got := strings.Join(guests.calls, " "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			for suffix, want := range map[string]string{".json": "idle.latency.lean", ".md": "| 7 |"} {
				if got, err := os.ReadFile(r.out + suffix); !strings.Contains(string(got), want) {
					t.Errorf("got %s (%v), want it to contain %s", got, err, want)
				}
			}
		})
	}
}

func TestLeanGuestFollowsTheManual(t *testing.T) {
	if script := lean.createScript(); !strings.Contains(script, leanOptions) {
		t.Errorf("got %s, want the options %s", script, leanOptions)
	}
	text, err := os.ReadFile("../../docs/walkthrough.md")
	must(t, err)
	if !strings.Contains(string(text), "\\\n  "+leanOptions+" \\\n") {
		t.Errorf("the walkthrough has no command with the line %s", leanOptions)
	}
}

func TestCostsOfCheckpoints(t *testing.T) {
	before := counters{cpu: [3]float64{1, 2, 3}, stats: apiv1.Stats{
		Epochs: 10, BytesSent: 1e6, Rate: 1e6, Stood: 25,
		Steps: apiv1.CheckpointSteps{Saving: &apiv1.StepStats{Count: 10, TotalMS: 5}, Commit: &apiv1.StepStats{}},
	}}
	after := counters{at: before.at.Add(2 * time.Second), cpu: [3]float64{41, 22, 13}, stats: apiv1.Stats{
		Epochs: 30, BytesSent: 3e6, Rate: 1e6, Stood: 25,
		Steps: apiv1.CheckpointSteps{
			Saving: &apiv1.StepStats{Count: 30, TotalMS: 65}, Commit: &apiv1.StepStats{},
			Batching: &apiv1.StepStats{Count: 2, TotalMS: 8},
		},
	}}
	got, want := sample{}, sample{
		checkpoints: 10, traffic: 1, pause: 25, batching: 4, saving: 3,
		primaryCPU: 2, backupCPU: 1, daemonsCPU: 3, daemonsLoad: 35,
	}
	if got.addCosts(before, after); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	after.stats = before.stats
	got, want = sample{}, sample{checkpoints: 0, traffic: 0, daemonsLoad: 35}
	if got.addCosts(before, after); !maps.Equal(got, want) {
		t.Errorf("got %v without checkpoints, want %v", got, want)
	}
}

func TestSlowFlushFollowsItsSwitch(t *testing.T) {
	library, switchFile := filepath.Join(t.TempDir(), "slow.so"), filepath.Join(t.TempDir(), "switch")
	must(t, buildSlowFlush(t.Context(), library, switchFile))
	flush := func() {
		must(t, exec.CommandContext(t.Context(), "env", "LD_PRELOAD="+library, "sync", "--data", library).Run())
	}
	flush()
	must(t, os.WriteFile(switchFile, nil, 0o600))
	began := time.Now()
	flush()
	if delays, err := os.ReadFile(switchFile); len(delays) != 1 || time.Since(began) < flushDelay {
		t.Errorf("got %d delays in %v (%v), want one of %v", len(delays), time.Since(began), err, flushDelay)
	}
}
