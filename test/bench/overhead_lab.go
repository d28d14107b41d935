package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/testbed"
)

// overheadLab has the Debian guest on h1, and its replica on h2.
type overheadLab struct {
	*run
	*testbed.Bed
	client    load.Client
	chosen    selection
	results   results
	failures  []error
	extraTime time.Duration // spent on the extra workloads and variants
}

const daemonPID = "/run/bench-daemon.pid"

// newOverheadLab starts hosts that have the hamgr of each chosen variant.
func newOverheadLab(ctx context.Context, r *run, chosen selection) (*overheadLab, error) {
	older := map[string][]byte{}
	for _, v := range variants {
		if v.commit == nil || !chosen.hasVariant(v.name) {
			continue
		}
		built, err := r.build(ctx, v.name, *v.commit)
		if err != nil {
			return nil, err
		}
		if older[v.name], err = os.ReadFile(built.Program); err != nil {
			return nil, err
		}
	}
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Debian: true, Out: r.out, Programs: []string{"test/bench/workload"}, Progress: io.Discard,
		Config: "sync_mib_per_s: 4000\n",
		Serve: func(args []string) []string {
			return append([]string{"/bin/sh", "-c", `echo $$ > ` + daemonPID + `; exec "$@"`, "sh"}, args...)
		},
	})
	if err != nil {
		return nil, err
	}
	l := &overheadLab{run: r, Bed: bed, chosen: chosen, results: results{}}
	os.Remove(l.program(current.name)) // of an earlier run
	err = os.Link(l.program("hamgr"), l.program(current.name))
	for name, program := range older {
		os.Remove(l.program(name))
		err = errors.Join(err, os.WriteFile(l.program(name), program, 0o755))
	}
	if err != nil {
		bed.Down()
		return nil, err
	}
	return l, nil
}

func (l *overheadLab) program(name string) string { return filepath.Join(l.Out, "bin", name) }

func (l *overheadLab) guest() subject { return subject{l.Bed, "h1", "debian"} }

func (l *overheadLab) prepare(ctx context.Context) (err error) {
	l.say("booting a tuned Debian guest")
	if err := l.StartDebian(ctx, func(string) {}, append(testbed.Tune, debianBooted)...); err != nil {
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
	if v.commit != nil {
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
	l.fail("release the guest", l.guest().released(ctx))
}

// counters are the totals of a protection.
type counters struct {
	at                    time.Time
	generation            uint64
	checkpoints, bytes    float64
	paused                float64 // in ms
	primaryCPU, backupCPU float64 // of the daemons, in ms
}

func (l *overheadLab) counters(ctx context.Context) (c counters, err error) {
	g, err := l.AwaitProtected(ctx, "h1", 30*time.Second, driver.On("h1"), driver.WithStats())
	if err != nil {
		return c, err
	}

	c.at, c.generation = time.Now(), g.Generation
	c.checkpoints, c.bytes = float64(g.Stats.Epochs), float64(g.Stats.BytesSent)
	if g.Stats.Rate > 0 { // Rate and Stood are averages over the same period.
		c.paused = g.Stats.Stood / 100 * c.bytes / g.Stats.Rate * 1000
	}
	if c.primaryCPU, err = daemonCPU(l.Host("h1").Pid()); err != nil {
		return c, err
	}
	c.backupCPU, err = daemonCPU(l.Host("h2").Pid())
	return c, err
}

// daemonCPU returns the CPU time of a host's daemon in milliseconds. It starts no process, which would disturb the
// measurement.
func daemonCPU(hostPID int) (total float64, err error) {
	root := fmt.Sprintf("/proc/%d/root", hostPID)
	pid, err := firstNumber(root + daemonPID)
	if err != nil {
		return 0, err
	}
	threads, err := filepath.Glob(fmt.Sprintf("%s/proc/%d/task/*/schedstat", root, pid))
	for _, thread := range threads {
		ns, _ := firstNumber(thread) // The thread may have exited.
		total += ms(time.Duration(ns))
	}
	return total, err
}

func firstNumber(path string) (n int64, err error) {
	text, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscan(string(text), &n)
	}
	return n, err
}

// measure runs a workload, and adds what its checkpoints have cost. A guest that was not protected throughout is an
// error, because it would have been faster.
func (l *overheadLab) measure(ctx context.Context, v variant, w workload, c load.Client) (sample, error) {
	if v.mode == unprotected {
		return w.run(ctx, l.Bed, c)
	}
	before, err := l.counters(ctx)
	if err != nil {
		return nil, err
	}
	s, err := w.run(ctx, l.Bed, c)
	if err != nil {
		return nil, err
	}
	after, err := l.counters(ctx)
	if err != nil {
		return nil, err
	}
	if after.generation != before.generation {
		return nil, errors.New("the guest lost its replica")
	}
	if v.mode == buffer && c.Period == nil { // With a period, the counters also cover the time before it.
		seconds, n := after.at.Sub(before.at).Seconds(), after.checkpoints-before.checkpoints
		s[checkpoints], s[traffic] = n/seconds, (after.bytes-before.bytes)/seconds/1e6
		s[pause] = (after.paused - before.paused) / n
		s[primaryCPU], s[backupCPU] = (after.primaryCPU-before.primaryCPU)/n, (after.backupCPU-before.backupCPU)/n
	}
	return s, nil
}
