package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
)

// leanOptions are the options of virt-install that the manual recommends for new guests.
const leanOptions = "--machine pc --graphics vnc --sound none --controller usb,model=none"

const warmUpTime = time.Second

const (
	applicationIP    = "10.78.0.203"
	awaitApplication = "until timeout 5 bash -c ': </dev/tcp/" + applicationIP + "/" + load.Port + "'; do sleep 1; done"
)

// overheadGuest is the Debian guest of one variant, and has its name.
type overheadGuest struct {
	*overheadLab
	variant
	rows   []workload // those in which it takes part
	client load.Client
	say    func(format string, args ...any)
}

// mac tells overhead_image.sh whether the guest is an application, and which guest is its partner.
func (v variant) mac() string {
	index := slices.IndexFunc(variants, func(other variant) bool { return other.name == cmp.Or(v.database, v.name) })
	if v.database != "" {
		return fmt.Sprintf("52:54:00:78:03:%02x", index)
	}
	return fmt.Sprintf("52:54:00:78:02:%02x", index)
}

func (v variant) ip() string {
	if v.database != "" {
		return applicationIP
	}
	return lab.DebianIP
}

// createScript returns the commands that define, tune and start the guest $1. All guests share one base image, because
// the hosts keep their disks in memory.
func (v variant) createScript() string {
	script := "set -e; cd /var/lib/libvirt/images\n" +
		"qemu-img create -q -f qcow2 -F raw -b " + baseImage + " $1.qcow2\n"
	install := "virt-install --name $1 --osinfo debian13 --memory 1024 --import --disk $PWD/$1.qcow2 " +
		"--network bridge=br0,mac=" + v.mac() + " " + v.options
	for i := range v.moreDisks {
		script += fmt.Sprintf("truncate -s 16M $1.%d.raw\n", i)
		install += fmt.Sprintf(" --disk $PWD/$1.%d.raw,format=raw", i)
	}
	tune := cmp.Or(v.tune, "true")
	if v == released && *against == againstSelf {
		tune = current.tune
	}
	return script + install + " --print-xml >/tmp/$1.xml\nvirsh -q define /tmp/$1.xml\n" + tune + " && virsh -q start $1"
}

// onPrimary runs a script on h1, with the guest's name as $1.
func (g *overheadGuest) onPrimary(ctx context.Context, script string) error {
	_, err := g.Run(ctx, "h1", script, g.name)
	return err
}

// reach directs the client's packets to this guest, and then runs a script on the client.
func (g *overheadGuest) reach(ctx context.Context, script string) error {
	_, err := g.Run(ctx, "client",
		"ip neigh replace "+g.ip()+" lladdr $1 nud permanent dev eth1 && "+script, g.mac())
	return err
}

// boot creates the guest, and prepares it for its workloads.
func (g *overheadGuest) boot(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if err := g.create(ctx); err != nil {
		return err
	}

	g.address.Lock()
	defer g.address.Unlock()
	g.client = workloadClient(g.Bed, g.ip(), time.Duration(*overheadSeconds)*time.Second)
	if g.database != "" {
		return g.reach(ctx, awaitApplication)
	}
	if err := g.reach(ctx, awaitDebian); err != nil {
		return err
	}
	return g.warmUp(ctx)
}

func (g *overheadGuest) create(ctx context.Context) error {
	g.creating.Lock()
	defer g.creating.Unlock()
	text, err := g.Run(ctx, "h1", g.createScript(), g.name)
	g.say("%s: %s", g.name, strings.TrimSpace("booting\n"+text))
	return err
}

// warmUp runs the servers briefly, because the emulator translates code on its first use.
func (g *overheadGuest) warmUp(ctx context.Context) error {
	g.say("%s: warming up", g.name)
	brief := g.client
	brief.Duration = warmUpTime
	if slices.ContainsFunc(g.rows, func(w workload) bool { return strings.HasPrefix(w.name, "pgbench") }) {
		if _, err := g.Run(ctx, "client", createDatabase); err != nil {
			return err
		}
		_, _ = pgbench(ctx, g.Bed, brief) // A cold guest may be too slow for a result.
	}
	_, err := wrk(8)(ctx, g.Bed, brief)
	return err
}

// protectAndSuspend also waits for the routine trial load, which follows the initial sync.
func (g *overheadGuest) protectAndSuspend(ctx context.Context) error {
	if g.mode == unprotected {
		return g.suspend(ctx)
	}
	g.syncing.Lock()
	defer g.syncing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()

	g.say("%s: protecting", g.name)
	trial := g.nextTrialLoad()
	err := g.protect(ctx)
	if err == nil && g.mode == buffer {
		err = trial.awaitPass(ctx)
	}
	return errors.Join(err, g.suspend(ctx))
}

func (g *overheadGuest) protect(ctx context.Context) error {
	_, err := g.Protect(ctx, "h1", g.name, "--mode", string(g.mode), "--backup", "h2")
	return err
}

// suspend repeats its request, because one that coincides with a checkpoint can be lost.
func (g *overheadGuest) suspend(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return g.onPrimary(ctx, `for try in $(seq 20); do
virsh -q suspend $1; sleep 0.1; virsh domstate --reason $1 | grep -q 'paused (user)' && exit
done`)
}

// resume returns when the guest has had a moment to catch up, and responds.
func (g *overheadGuest) resume(ctx context.Context) error {
	// A guest whose last suspend has failed is running already.
	err := g.onPrimary(ctx, "virsh -q resume $1")
	if silent := g.reach(ctx, "ping -q -c 5 -i 0.1 -w 20 "+g.ip()); silent != nil {
		return errors.Join(err, silent)
	}
	return nil
}

func (g *overheadGuest) turn(ctx context.Context, w workload, round int) (s sample, err error) {
	defer func() { err = errors.Join(err, g.suspend(ctx)) }()
	limited, cancel := context.WithTimeout(ctx, turnLimit)
	defer cancel()
	if err := g.resume(limited); err != nil {
		return nil, err
	}
	g.client.Seed = uint64(round)
	if w.name == trialWorkload.name {
		return g.measureTrial(limited, w)
	}
	return g.measureSteadyState(limited, w)
}

// remove frees the memory of the guest and its replica. A guest that has failed to start may lack either.
func (g *overheadGuest) remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return g.onPrimary(ctx, "hamgr unprotect $1; virsh -q destroy $1; ! virsh list --name | grep -qx $1")
}
