package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/testbed"
)

// overheadLab has the Debian guest on h1, and its replica on h2.
type overheadLab struct {
	*run
	*testbed.Bed
	client   load.Client
	chosen   selection
	results  results
	failures []error
}

const daemonPID = "/run/bench-daemon.pid"

// newOverheadLab starts hosts that have the hamgr of each chosen variant.
func newOverheadLab(ctx context.Context, r *run, chosen selection) (*overheadLab, error) {
	var releaseProgram string
	if chosen.hasVariant(released.name) {
		var err error
		if releaseProgram, err = r.releaseProgram(ctx); err != nil {
			return nil, err
		}
	}

	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Debian: true, Out: r.out, Programs: []string{tuneTool, workloadTool}, Progress: io.Discard,
		Config: "sync_mib_per_s: 4000\n",
		Serve: func(args []string) []string {
			return append([]string{"/bin/sh", "-c", `echo $$ > ` + daemonPID + `; exec "$@"`, "sh"}, args...)
		},
	})
	if err != nil {
		return nil, err
	}

	l := &overheadLab{run: r, Bed: bed, chosen: chosen, results: results{}}
	if err := l.storeVersions(releaseProgram); err != nil {
		bed.Down()
		return nil, fmt.Errorf("store the versions of hamgr: %w", err)
	}
	return l, nil
}

// storeVersions puts the current source's hamgr and the release's where resetCluster finds them. An empty
// releaseProgram is the current source.
func (l *overheadLab) storeVersions(releaseProgram string) error {
	built := l.program("hamgr")
	for name, path := range map[string]string{current.name: built, released.name: cmp.Or(releaseProgram, built)} {
		program, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		os.Remove(l.program(name)) // An earlier run may have left it as a link to another program.
		if err := os.WriteFile(l.program(name), program, 0o755); err != nil {
			return err
		}
	}
	return nil
}

func (l *overheadLab) program(name string) string { return filepath.Join(l.Out, "bin", name) }

func (l *overheadLab) guest() guestOnHost { return guestOnHost{l.Bed, "h1", "debian"} }

func (l *overheadLab) prepare(ctx context.Context) (err error) {
	if err := l.startTunedDebian(ctx, l.Bed); err != nil {
		return err
	}
	l.say("installing the workloads")
	if l.client, err = startWorkload(ctx, l.Bed, time.Duration(*overheadSeconds)*time.Second); err != nil {
		return err
	}
	if l.chosen.hasRow("pgbench") || l.chosen.hasRow("pgbench_1gbit") {
		_, err = l.Run(ctx, "client", createDatabase)
	}
	return err
}

const warmUpTime = time.Second

// warmUp runs the workloads briefly, because the emulator translates code on its first use.
func (l *overheadLab) warmUp(ctx context.Context) {
	l.say("warming up")
	brief := l.client
	brief.Duration = warmUpTime
	cold := slices.Concat(ioWorkloads[:1], mainWorkloads)
	for _, w := range l.chosen.filter(current, cold) {
		_, err := w.run(ctx, l.Bed, brief)
		l.fail("warm up "+w.name, err)
	}
}

// resetCluster replaces the cluster with an empty one of the variant's version, while the guest keeps running. The
// state has to go, because a release cannot read what a newer version has stored.
func (l *overheadLab) resetCluster(ctx context.Context, v variant) error {
	os.Remove(l.program("hamgr")) // The hosts keep trying to restart their daemons until the program is back.
	const stop = `pid=$(cat ` + daemonPID + `); kill -9 $pid; while kill -0 $pid; do sleep 0.02; done`
	const wipe = `rm -rf ` + testbed.DataDir + ` ` + testbed.DiskDir
	var errs []error
	for _, script := range []string{stop, wipe} {
		for _, host := range l.Nodes() {
			_, err := l.Run(ctx, host, script)
			errs = append(errs, err)
		}
	}
	version := current.name
	if v == released {
		version = v.name
	}
	if err := errors.Join(append(errs, os.Link(l.program(version), l.program("hamgr")))...); err != nil {
		return err
	}
	return l.WaitCluster(ctx)
}

// abandonTurn ends the protection that a failed turn may have left, unless the benchmark was interrupted.
func (l *overheadLab) abandonTurn(ctx context.Context) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	_, _ = l.Tell(ctx, "h1", "unprotect", "debian") // This fails if the guest was never protected.
	l.fail("release the guest", l.guest().awaitUnreplicated(ctx))
}
