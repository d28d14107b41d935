// Command install does what an operator does with hamgr's packages, by hand and with the Ansible collection, on stock hosts that
// have neither: it installs, forms a cluster, protects a guest, upgrades under load, adds and removes a host, and uninstalls.
// With -platforms, it runs a shorter scenario on each Debian release instead (platform.go).
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// report is out/install/report.json.
type report struct {
	Hosts         int      `json:"hosts"`
	FirstRun      float64  `json:"first_run_s"`
	SecondChanged int      `json:"second_run_changed"` // tasks that changed something when nothing was to change
	Protected     bool     `json:"protected"`
	OutageMS      float64  `json:"outage_ms"`    // when the guest's host lost power after the upgrade
	Lost          int      `json:"ledger_lost"`  // requests of the client meanwhile
	UpgradeLost   int      `json:"upgrade_lost"` // while all hosts were upgraded
	LeftBehind    int      `json:"left_behind"`  // files, links and processes after the end, on all hosts
	ByHand        float64  `json:"by_hand_s"`    // from three empty hosts to a protected guest, with the commands of README.md
	Left          []string `json:"left,omitempty"`
}

func (r report) verdict() error {
	if r.SecondChanged+r.Lost+r.UpgradeLost+r.LeftBehind > 0 || !r.Protected {
		return fmt.Errorf("the promise was broken: %+v", r)
	}
	return nil
}

func main() {
	lab.Init()
	out := flag.String("out", "out/install", "directory for the report")
	old := flag.String("old", release.Newest, "what to install first: a package, or the commit of a release")
	next := flag.String("new", "", "package to upgrade to")
	quick := flag.Bool("by-hand", false, "only what README.md says, without Ansible")
	witness := flag.String("witness", "", "package of a witness: only install that, and two hosts")
	reboot := flag.Bool("reboot", false, "only a rolling reboot of three hosts with six guests")
	failback := flag.Bool("failback", false, "only systemctl reboot on three hosts, whose guests must return")
	platforms := flag.Bool("platforms", false, "only a short scenario on each Debian release, and a table of their versions")
	only := flag.String("only", "",
		"regular expression for the names of platforms: 12, 13, 13-backports, testing, qemu-update, 12-kvm, 13-kvm")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	switch {
	case *platforms:
		err = onPlatforms(ctx, *out, *next, *only)
	case *failback:
		err = plainReboots(ctx, *out)
	case *reboot:
		err = rollingReboot(ctx, *out, *next)
	case *witness != "":
		err = withWitness(ctx, *out, *next, *witness)
	default:
		err = withHosts(ctx, *out, *old, *next, *quick)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "install:", err)
		os.Exit(1)
	}
}

// withHosts tests three hosts from installation to removal. A quick run only installs them by hand.
func withHosts(ctx context.Context, out, old, next string, quick bool) (err error) {
	var r report
	if r.ByHand, err = byHand(ctx, out, next); err == nil && !quick {
		err = run(ctx, &r, out, old, next)
	}
	text, _ := json.MarshalIndent(r, "", "  ")
	if werr := os.WriteFile(filepath.Join(out, "report.json"), append(text, '\n'), 0o644); err == nil {
		err = werr
	}
	fmt.Printf("%s\n", text)
	if err == nil && !quick {
		err = r.verdict()
	}
	return err
}

var began = time.Now()

func say(what string) { fmt.Printf("[%5.1f s] %s\n", time.Since(began).Seconds(), what) }

// released builds a release. If the repository lacks it, the test upgrades from the current source to itself.
func released(ctx context.Context, commit string) (testbed.Release, error) {
	r, err := testbed.Released(ctx, commit)
	if !errors.Is(err, testbed.ErrNoRelease) {
		return r, err
	}
	say(err.Error())
	text, err := exec.CommandContext(ctx, "make", "-s", "package", "VERSION=0.1.1").CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, text)
	}
	return testbed.Release{Package: "out/hamgr_0.1.1_amd64.deb"}, err
}

func run(ctx context.Context, r *report, out, old, next string) error {
	release := testbed.Release{Package: old}
	if !strings.HasSuffix(old, ".deb") {
		var err error
		if release, err = released(ctx, old); err != nil {
			return err
		}
	}
	knows, err := release.Knows(ctx)
	if err != nil {
		return err
	}
	say("four stock hosts without hamgr, and a client")
	o, err := startHosts(ctx, testbed.Options{Hosts: 4, Empty: true, Out: out})
	if err != nil {
		return err
	}
	defer o.close()
	o.report, o.knows = r, knows
	return o.perform(ctx,
		o.setUpAnsible,
		func(ctx context.Context) error { return o.mistakes(ctx, release.Package) },
		func(ctx context.Context) error { return o.install(ctx, release.Package) },
		o.protect,
		func(ctx context.Context) error { return o.upgradeOne(ctx, next) },
		o.powerOff, o.upgrade, o.powerOff,
		o.replace, o.uninstall)
}
