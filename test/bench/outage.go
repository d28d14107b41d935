package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// outages measures the steps of a failover separately. Two controls show how much of an outage is due to emulation: a
// guest with almost no code to translate, and a live migration without hamgr.
var outages = section{name: "outage", limit: 2 * time.Hour, run: measureOutages}

var (
	outageRounds = flag.Int("outage-rounds", 7, "section outage: samples of each kind")
	outageGuests = flag.String("outage-guests", "echo,minimal,debian", "section outage: guests, separated by commas")
)

var outageGuestRuns = map[string]func(context.Context, *run, timings) error{
	"echo": echoOutages, "minimal": minimalOutages, "debian": debianOutages,
}

func measureOutages(ctx context.Context, r *run) error {
	guests, err := parseNames("guest", *outageGuests, []string{"echo", "minimal", "debian"})
	if err != nil {
		return err
	}
	if *outageRounds < 1 || len(guests) == 0 {
		return errors.New("the section needs at least one round and one guest")
	}

	var errs []error
	for _, guest := range guests {
		r.say("the %s guest", guest)
		measured := timings{}
		if err := outageGuestRuns[guest](ctx, r, measured); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", guest, err))
		}
		errs = append(errs, measured.summarize(r.Report, guest))
	}
	return errors.Join(errs...)
}

func minimalOutages(ctx context.Context, r *run, measured timings) error {
	p, err := r.labOf(ctx, "", filepath.Join(r.out, "minimal"), 128)
	if err != nil {
		return err
	}
	defer p.Down()
	return p.minimal().compareWithMigrations(ctx, measured)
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
		o, err := g.losePower(ctx, known)
		if err != nil {
			return fmt.Errorf("power failure: %w", err)
		}
		measured.addSteps(o)
		measured.add(firstResponse, o.first)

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

	var began, ended time.Time
	samples, err := g.responses(ctx, quietTime, func() error {
		began = time.Now()
		defer func() { ended = time.Now() }()
		return errors.Join(g.CutManagementSwitch(), wait.Sleep(ctx, deadFor),
			g.HealManagementSwitch(), g.AwaitNoDetours(ctx))
	})
	if err != nil {
		return 0, err
	}
	after, err := g.protectedAgain(ctx, "h1", 0)
	if err == nil && (after.Generation != before.Generation || firstAfter(samples, ended).IsZero()) {
		err = errors.New("the guest has not continued with the same replica")
	}
	return ms(testbed.LongestGap(samples, began, time.Now())), err
}
