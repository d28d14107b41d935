package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

//go:embed overhead_image.sh
var createBaseImage string

const (
	baseImage = "/var/lib/libvirt/images/base.raw"
	daemonPID = "/run/bench-daemon.pid"

	// overheadConfig has long timeouts, so that booting guests cause no failover. The heartbeats keep their interval.
	overheadConfig = "sync_mib_per_s: 4000\n" +
		"heartbeat: {min_timeout: 2s, timeout: 2s, second_path_timeout: 4s, restart_grace: 20s}\n"

	concurrentBoots = 2
	startLimit      = 10 * time.Minute // for each guest's boot, and again for its initial sync and trial load
	turnLimit       = 5 * time.Minute

	// mostWaitingCPU is the percentage of a core above which a guest cannot have been suspended. The QEMU of a
	// suspended guest has used up to 5% on a busy machine.
	mostWaitingCPU = 15
)

// overheadLab is the cluster of one version of hamgr. It has the guests on h1, and their replicas on h2.
type overheadLab struct {
	*testbed.Bed
	creating sync.Mutex // virt-install creates storage pools, which two instances cannot do at once.
	address  sync.Mutex // All guests have the same IP address, so the client can reach only one at a time.
	syncing  sync.Mutex // An initial sync would postpone the trial load of another guest.
}

// overheadLabs runs the guests of all variants.
type overheadLabs struct {
	*run
	chosen           selection
	current, release *overheadLab // release is nil if it was not chosen
	guests           map[variant]*overheadGuest
}

func newOverheadLabs(ctx context.Context, r *run, chosen selection) (l *overheadLabs, err error) {
	l = &overheadLabs{run: r, chosen: chosen, guests: map[variant]*overheadGuest{}}
	l.current, err = l.up(ctx, current, "")
	if err == nil && chosen.hasVariant(released.name) {
		err = l.upRelease(ctx)
	}
	if err != nil {
		l.down()
		return nil, err
	}
	return l, nil
}

// up starts a cluster. A lab that it returns with an error must also be taken down.
func (l *overheadLabs) up(ctx context.Context, version variant, program string) (*overheadLab, error) {
	l.say("starting the hosts for the %s version", version.name)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Debian: true, Out: filepath.Join(l.out, version.name), Progress: io.Discard,
		Program: program, Programs: []string{tuneTool, workloadTool}, Config: overheadConfig,
		Serve: func(args []string) []string {
			return append([]string{"/bin/sh", "-c", `echo $$ > ` + daemonPID + `; exec "$@"`, "sh"}, args...)
		},
	})
	if err != nil {
		return nil, err
	}
	_, err = bed.Run(ctx, "h1", createBaseImage, lab.DebianDisk, baseImage, lab.DebianIP, applicationIP)
	return &overheadLab{Bed: bed}, errors.Join(err, installSlowFlush(ctx, bed), bed.WaitCluster(ctx))
}

func (l *overheadLabs) upRelease(ctx context.Context) error {
	program, err := l.releaseProgram(ctx)
	if err != nil {
		return err
	}
	if l.release, err = l.up(ctx, released, program); err != nil {
		return err
	}
	return l.useReleaseTuning(ctx, l.release.Bed)
}

func (l *overheadLabs) down() {
	for _, cluster := range []*overheadLab{l.current, l.release} {
		if cluster != nil {
			cluster.Down()
		}
	}
}

func (l *overheadLabs) start(ctx context.Context, list []variant) []error {
	errs := make([]error, len(list))
	booting := make(chan struct{}, concurrentBoots)
	var all sync.WaitGroup
	for i, v := range list {
		g := &overheadGuest{overheadLab: l.current, variant: v, rows: l.chosen.filter(v, allWorkloads()), say: l.say}
		if v == released {
			g.overheadLab = l.release
		}
		l.guests[v] = g
		booting <- struct{}{}
		all.Go(func() {
			errs[i] = g.boot(ctx)
			<-booting
			if errs[i] == nil {
				errs[i] = g.protectAndSuspend(ctx)
			}
		})
	}
	all.Wait()
	return errs
}

func (l *overheadLabs) remove(ctx context.Context, v variant) error {
	g := l.guests[v]
	delete(l.guests, v)
	return g.remove(ctx)
}

// turn runs one guest for one workload, and verifies that the others have stayed suspended.
func (l *overheadLabs) turn(ctx context.Context, v variant, w workload, round int) (sample, error) {
	if w.name == pairWorkload.name {
		w = l.inApplication(v, w, round)
	}
	began, before := time.Now(), l.waitingCPU(v)
	s, err := l.guests[v].turn(ctx, w, round)
	var total float64
	elapsed := ms(time.Since(began))
	for other, after := range l.waitingCPU(v) {
		percent := 100 * max(0, after-before[other]) / elapsed // The sum shrinks when a thread exits.
		if percent > mostWaitingCPU {
			err = errors.Join(err, fmt.Errorf("the guest %s has used %.0f%% of a core out of turn", other.name, percent),
				other.suspend(ctx))
		}
		total += percent
	}
	if err != nil {
		return nil, err
	}
	s[waitingCPU] = total
	return s, nil
}

// waitingCPU returns the CPU time of each guest's QEMU in milliseconds, except for one variant.
func (l *overheadLabs) waitingCPU(except variant) map[*overheadGuest]float64 {
	times := map[*overheadGuest]float64{}
	for v, g := range l.guests {
		if v != except && v != except.application() { // A guest whose QEMU is gone fails its own turn.
			times[g], _ = processCPU(g.Host("h1").Pid(), "/run/libvirt/qemu/"+v.name+".pid")
		}
	}
	return times
}
