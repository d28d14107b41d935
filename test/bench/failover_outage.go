package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

var outageRounds = flag.Int("outage-rounds", 7, "parts echo, minimal and debian: samples of each kind")

// outagesOf returns a part that measures the steps of a failover separately. Two controls show how much of an outage is
// due to emulation: a guest with almost no code to translate, and a live migration without hamgr.
func outagesOf(guest string, measure func(context.Context, *run, timings) error) part {
	return part{guest, func(ctx context.Context, r *run) error {
		if *outageRounds < 1 {
			return errors.New("-outage-rounds must be at least 1")
		}
		measured := timings{}
		err := measure(ctx, r, measured)
		return errors.Join(err, measured.summarize(r.Report, guest))
	}}
}

func minimalOutages(ctx context.Context, r *run, measured timings) error {
	g, err := r.minimal(ctx, "", "")
	if err != nil {
		return err
	}
	defer g.Down()
	return g.compareWithMigrations(ctx, measured)
}

func debianOutages(ctx context.Context, r *run, measured timings) error {
	p, err := r.lab(ctx, "", testbed.Options{Kind: lab.Stock, Debian: true, Programs: []string{tuneTool}})
	if err != nil {
		return err
	}
	defer p.Down()
	d := &database{run: r, Bed: p.Bed}
	if err := d.prepare(ctx); err != nil {
		return err
	}
	if _, err := d.Protect(ctx, "h1", "debian"); err != nil {
		return err
	}

	for round := range *outageRounds {
		r.say("round %d of %d", round+1, *outageRounds)
		before, err := p.awaitLeaderElsewhere(ctx)
		if err != nil {
			return err
		}
		slowest, _, err := d.failOver(ctx)
		if err != nil {
			return fmt.Errorf("power failure: %w", err)
		}
		o, err := p.stepsOf(ctx, before, nil)
		if err != nil {
			return err
		}
		measured.addSteps(o)
		measured.add(slowestTransaction, slowest)
	}
	return d.checkJournal(ctx)
}

var migrationHosts = [2]string{"h1", "h2"}

// compareWithMigrations live-migrates an unprotected guest from h1 and back. It then protects the guest, and alternates
// between power failures and moves. Finally, the management switch fails.
func (g watchedGuest) compareWithMigrations(ctx context.Context, measured timings) error {
	for round := range *outageRounds {
		gap, err := g.migrate(ctx, migrationHosts[round%2], migrationHosts[(round+1)%2])
		if err != nil {
			return fmt.Errorf("live migration: %w", err)
		}
		measured.add(migrationGap, gap)
	}
	if _, err := g.Protect(ctx, migrationHosts[*outageRounds%2], g.name); err != nil {
		return err
	}

	for round := range *outageRounds {
		g.say("round %d of %d", round+1, *outageRounds)
		if _, err := g.awaitLeaderElsewhere(ctx); err != nil {
			return err
		}
		if err := g.losePower(ctx, measured); err != nil {
			return fmt.Errorf("power failure: %w", err)
		}

		gap, err := g.move(ctx)
		if err != nil {
			return fmt.Errorf("move: %w", err)
		}
		measured.add(moveGap, gap)
	}

	for range min(*outageRounds, switchRounds) {
		gap, err := g.loseSwitch(ctx)
		if err != nil {
			return fmt.Errorf("management switch: %w", err)
		}
		measured.add(switchGap, gap)
	}
	return nil
}

// switchRounds is small, because each failure triples the time for which the hosts avoid the management network.
const switchRounds = 3

// loseSwitch turns the management switch off for a few seconds. It returns the longest gap until the traffic has
// returned to that switch, and fails if the guest has changed its host or lost its replica.
func (g watchedGuest) loseSwitch(ctx context.Context) (float64, error) {
	const deadFor = 5 * time.Second
	if err := g.AwaitNoDetours(ctx); err != nil {
		return 0, err
	}
	before, err := g.awaitLeaderElsewhere(ctx)
	if err != nil {
		return 0, err
	}

	gap, _, err := g.gapDuring(ctx, func() error {
		return errors.Join(g.CutManagementSwitch(), wait.Sleep(ctx, deadFor),
			g.HealManagementSwitch(), g.AwaitNoDetours(ctx))
	})
	if err != nil {
		return 0, err
	}
	after, err := g.protectedAgain(ctx, "h1", 0)
	if err == nil && after.Generation != before.Generation {
		err = errors.New("the guest has not continued with the same replica")
	}
	return gap, err
}

// migrate has libvirt live-migrate the unprotected guest, and returns the longest gap.
func (g watchedGuest) migrate(ctx context.Context, from, to string) (gap float64, err error) {
	const socket = "/opt/hamgr/guest/libvirt.sock" // All hosts share this directory.
	_, err = g.withTool(ctx, to, []string{"relay", socket}, func() error {
		gap, _, err = g.gapOf(ctx, from, "virsh", "-q", "migrate", "--live", "--unsafe", "--persistent",
			"--undefinesource", g.name, "qemu+unix:///system?socket="+socket, "tcp://"+g.Host(to).IP)
		return err
	})
	return gap, err
}

// move moves the guest to its backup host, and returns the longest gap.
func (g watchedGuest) move(ctx context.Context) (float64, error) {
	before, err := g.protectedAgain(ctx, "h1", 0)
	if err != nil {
		return 0, err
	}
	gap, _, err := g.gapOf(ctx, before.Primary, "hamgr", "move", g.name, "--yes")
	return gap, err
}
