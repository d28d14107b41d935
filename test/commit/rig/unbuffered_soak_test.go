//go:build soak

package rig

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/test/commit"
)

// TestUnbuffered exempts the ledger's UDP replies from buffering. Its other frames must still wait for their commits,
// and nothing may leave a host that has lost the guest. The last step removes the kernel's deadline, which must be noticed.
func TestUnbuffered(t *testing.T) {
	r, l := up(t, Options{Mutants: true}, askEvery)
	t.Cleanup(func() { l.Abort() })
	ctx := t.Context()
	exempt := func(traffic string) func(string) error {
		return func(primary string) error {
			_, err := r.Hamgr(ctx, primary, "protect", "g1", "--unbuffered="+traffic)
			return err
		}
	}
	// The fault lasts until the guest has a new replica, so that both copies run for a while.
	replaced := func(primary string) error {
		if err := r.Left(ctx, primary); err != nil {
			return err
		}
		_, err := r.Protected(ctx, 0, r.Patience())
		return err
	}
	partition := func(primary string) error {
		return r.during(commit.CutOff, primary, func() error {
			return errors.Join(r.CutOff(ctx, primary), replaced(primary), r.Reconnect(ctx, primary))
		})
	}
	stopDaemon := func(primary string) error {
		signal := func(name string) error {
			_, err := r.Host(primary).Exec(ctx, "pkill", name, "-x", "hamgr")
			return err
		}
		return r.during(commit.CutOff, primary, func() error {
			return errors.Join(signal("-STOP"), replaced(primary), signal("-CONT"))
		})
	}
	observe := func(name string, do func(primary string) error) commit.Report {
		must(t, r.WaitCluster(ctx))
		p, err := r.well(ctx, l, 0, some)
		must(t, err)
		from := time.Now()
		must(t, do(p.Primary))
		// A failover may roll the exempt flows back, so they start again. The TCP connections must have survived.
		for _, f := range l.Stop() {
			if f.Error != "" && (!f.RolledBack || !strings.Contains(f.Flow, "udp")) {
				t.Errorf("%s: %s: %s", name, f.Flow, f.Error)
			}
		}
		l = r.Load(askEvery, 1)
		_, err = r.well(ctx, l, 0, 5*some)
		must(t, err)
		report, err := r.Check(from)
		must(t, err)
		t.Logf("%s: %d frames held, %d bypassed, %d restores, violations %v",
			name, report.Held, report.Bypassed, report.Restores, report.Count)
		return report
	}

	for _, step := range []struct {
		name     string
		do       func(primary string) error
		bypasses bool
	}{
		{"another port", exempt("udp:7001"), false}, {"the ledger's port", exempt("udp:7000"), true},
		{"partition", partition, true}, {"removed", exempt(""), false}, {"set again", exempt("udp:7000"), true},
		{"stopped daemon", stopDaemon, true},
	} {
		report := observe(step.name, step.do)
		if report.Held == 0 || step.bypasses && report.Bypassed == 0 {
			t.Errorf("%s: the guest's traffic did not take both paths", step.name)
		}
		// Requests that reach the fenced copy get no reply, so gaps are expected.
		if delete(report.Count, commit.Gap); len(report.Count) > 0 {
			t.Errorf("%s: %v: %+v", step.name, report.Count, report.Violations)
		}
	}

	must(t, r.Mutate(ctx, mutant.LeaseWithoutFencing))
	for range 12 { // A daemon that stops during a checkpoint leaves its guest paused, and thus silent.
		if observe("without the deadline", stopDaemon).Count[commit.NotOwner] > 0 {
			return
		}
	}
	t.Error("two copies could send, but the check did not notice")
}
