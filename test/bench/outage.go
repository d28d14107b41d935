package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// outages measures the steps of a failover separately. Two controls show how much of an outage is due to emulation: a
// guest with almost no code to translate, and a live migration without hamgr.
var outages = section{name: "outage", limit: 2 * time.Hour, run: measureOutages}

var (
	outageRounds = flag.Int("outage-rounds", 7, "section outage: samples of each kind")
	outageGuests = flag.String("outage-guests", "echo,minimal,debian", "section outage: guests, separated by commas")
)

// roundsPerReturn keeps the run short, because each sample of a manager's return includes its absence.
const roundsPerReturn = 3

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

// echoGuest only answers pings.
var echoGuest = image.Guest{Name: "echo", Echo: true, MemoryMiB: image.EchoMiB, MAC: "52:54:00:78:01:6e"}

const (
	echoAddr = "10.78.0.110"
	echoDisk = "/var/lib/libvirt/images/echo.raw"
	// startEcho adds a video card and a disk, so that a failover has the same steps as that of an ordinary guest.
	startEcho = `sed "s|</devices>|<video><model type='vga'/></video><disk type='file'><driver type='raw'/>` +
		`<source file='` + echoDisk + `'/><target dev='vda'/></disk>&|" /opt/hamgr/guest/echo.xml >/tmp/echo.xml && ` +
		`virsh -q define /tmp/echo.xml && virsh -q start echo`
)

func echoOutages(ctx context.Context, r *run, measured timings) error {
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Out: filepath.Join(r.out, "echo"), Programs: []string{outageTool}, Progress: io.Discard,
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	g := watchedGuest{&guestLab{r, bed}, echoGuest.Name, []string{"ping", echoAddr}}
	if err := g.bootEcho(ctx); err != nil {
		return fmt.Errorf("start the guest: %w", err)
	}

	if err := g.compareWithMigrations(ctx, measured); err != nil {
		return err
	}
	for round := 0; round < *outageRounds; round += roundsPerReturn {
		before, err := g.protectedAgain(ctx, "h1", 0)
		if err != nil {
			return err
		}
		if err := g.restartThirdManager(ctx, before); err != nil {
			return fmt.Errorf("restart a manager: %w", err)
		}
		o, err := g.failHost(ctx, before, quietTime)
		if err != nil {
			return fmt.Errorf("fail over after a manager's return: %w", err)
		}
		measured.add(resumeAfterReturn, o.detect+o.restore)
	}
	return nil
}

func (p *guestLab) bootEcho(ctx context.Context) error {
	err := image.BuildQuickEcho(ctx, filepath.Join(p.Out, "guest"))
	if err := errors.Join(err, p.WriteDomain(echoGuest), p.WaitCluster(ctx)); err != nil {
		return err
	}
	for _, host := range migrationHosts { // The guest never uses its disk, so a migration need not copy it.
		if _, err := p.Host(host).Exec(ctx, "truncate", "-s", "16M", echoDisk); err != nil {
			return err
		}
	}
	if _, err := p.Run(ctx, "h1", startEcho); err != nil {
		return err
	}
	return p.WaitPing(ctx, echoAddr)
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
// between power failures and moves.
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
	return nil
}

// absence is how long a manager stays away. By then, Raft's own backoff would have reached its maximum.
const absence = 22 * time.Second

// restartThirdManager turns the host without the guest and its replica off for a while, and returns once it is back.
func (p *guestLab) restartThirdManager(ctx context.Context, g apiv1.ProtectionStatus) error {
	third := p.Nodes()[slices.IndexFunc(p.Nodes(), func(h string) bool { return h != g.Primary && h != g.Backup })]
	if _, err := p.Host(third).PowerOff(); err != nil {
		return err
	}
	if err := wait(ctx, absence); err != nil {
		return err
	}

	if err := p.Host(third).Start(); err != nil {
		return err
	}
	return p.awaitAllAlive(ctx, g.Backup) // The returned host would respond only after it has caught up.
}

func debianOutages(ctx context.Context, r *run, measured timings) error {
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Debian: true, Out: filepath.Join(r.out, "debian"), Progress: io.Discard,
		Programs: []string{tuneTool},
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	d, p := &database{run: r, Bed: bed}, &guestLab{r, bed}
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
