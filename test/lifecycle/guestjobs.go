package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// This file contains the procedures that concern one guest.

func (c *cluster) protect(ctx context.Context, g *guest) error {
	return c.remotely(ctx, g, "hamgr protect %s --mode %s", g.name, g.mode)
}

func (c *cluster) move(ctx context.Context, g *guest, role string) error {
	return c.moveTo(ctx, g, c.hostOf(g, role))
}

func (c *cluster) moveTo(ctx context.Context, g *guest, host string) error {
	g.host = host
	if err := c.planMove(ctx, g); err != nil {
		return err
	}
	return c.remotely(ctx, g, "hamgr move %s %s --timeout %s", g.name, g.host, c.patience)
}

func (c *cluster) changeMode(ctx context.Context, g *guest, mode string) error {
	g.mode = core.Mode(mode)
	return c.remotely(ctx, g, "hamgr mode %s %s --timeout %s", g.name, mode, c.patience)
}

// stop shuts a guest down, and waits until its replica has the last writes.
func (c *cluster) stop(ctx context.Context, g *guest) error {
	if err := errors.Join(g.expectBoot(), c.remotely(ctx, g, "hamgr stop %s", g.name)); err != nil {
		return err
	}
	return c.eventually(ctx, func() error {
		p, err := c.protection(ctx, g)
		if err == nil && (p.Phase != core.Off || !p.Spare.Complete && !g.data.pending()) {
			return fmt.Errorf("%s is %s, and its replica is %+v", g.name, p.Phase, p.Spare)
		}
		return err
	})
}

func (c *cluster) stopAndStart(ctx context.Context, g *guest, variant string) error {
	if variant == "force" {
		return c.mustBoot(ctx, g, func() error {
			return c.remotely(ctx, g, "hamgr stop --force %s; hamgr start %[1]s", g.name)
		})
	}
	if err := c.stop(ctx, g); err != nil {
		return err
	}
	if variant == "virsh" {
		return c.sh(ctx, g.host, "virsh start %s", g.name)
	}
	return c.start(ctx, g)
}

func (c *cluster) start(ctx context.Context, g *guest) error {
	return c.remotely(ctx, g, "hamgr start %s", g.name)
}

// startElsewhere starts a guest whose host has failed while the guest was off.
func (c *cluster) startElsewhere(ctx context.Context, g *guest, _ string) error {
	if err := c.stop(ctx, g); err != nil {
		return err
	}
	if g.data.pending() { // hamgr refuses to start the guest without that disk.
		return c.start(ctx, g)
	}
	g.copies.newTimeline() // The guest may have been started on its old host since the last heartbeat.
	return c.withoutHost(ctx, g.host, func() error {
		g.host = g.backup
		// The command fails until the cluster has noticed the failure.
		return c.eventually(ctx, func() error { return c.start(ctx, g) })
	})
}

func (c *cluster) reboot(ctx context.Context, g *guest, role string) error {
	return c.mustBoot(ctx, g, func() error { return c.sh(ctx, c.hostOf(g, role), "hamgr reboot %s", g.name) })
}

// mustBoot runs a job, and waits until the guest has booted again.
func (c *cluster) mustBoot(ctx context.Context, g *guest, job func() error) error {
	before := g.boot
	if err := errors.Join(g.expectBoot(), job()); err != nil {
		return err
	}
	return c.eventually(ctx, func() error {
		var state server.DiskState
		err := c.ask(ctx, g, "/disk", &state)
		if state.Boot == before {
			return fmt.Errorf("%s has not rebooted", g.name)
		}
		return err
	})
}

// console relies on the guest's terminal, which echoes a control character as ^A.
func (c *cluster) console(ctx context.Context, g *guest, role string) error {
	return c.sh(ctx, c.hostOf(g, role), `printf '\001%d\n' | hamgr console %s | grep -F '^A%[1]d'`, g.records, g.name)
}

func (c *cluster) solo(ctx context.Context, g *guest, _ string) error {
	return inOrder(
		func() error { return c.remotely(ctx, g, "hamgr solo %s --for 1h", g.name) },
		func() error { return c.write(ctx, g) },
		func() error { return c.remotely(ctx, g, "hamgr protect %s", g.name) },
	)
}

func (c *cluster) resize(ctx context.Context, g *guest, variant string) error {
	g.size++
	if variant != "virsh" {
		return c.sh(ctx, c.hostOf(g, variant), "hamgr grow %s vda +1M", g.name)
	}
	return c.sh(ctx, g.host, "hamgr solo %s -- virsh blockresize %[1]s vda %dMiB", g.name, g.size)
}

// edit adds memory for the guest's next start. It may move the guest immediately afterwards.
func (c *cluster) edit(ctx context.Context, g *guest, variant string) error {
	g.memory += 2
	host, script := g.host, fmt.Sprintf("virsh setmaxmem %s %dM --config", g.name, g.memory)
	if variant == "move" {
		g.host, script = g.backup, script+"; hamgr move "+g.name
	}
	return c.sh(ctx, host, "%s", script)
}

func (c *cluster) reprotect(ctx context.Context, g *guest, variant string) error {
	script := "hamgr unprotect " + g.name
	if variant == "move-disks" {
		script = "dir=$(mktemp -d -p /var/lib/libvirt/images); chmod 755 $dir; " + script + " --disks $dir"
		g.copies.own = nil
	}
	return inOrder(
		func() error { return c.sh(ctx, g.host, "%s", script) },
		func() error { return c.write(ctx, g) },
		func() error { return c.protect(ctx, g) },
	)
}

// stopSlowly stops a guest that needs longer to shut down than its probe allows, like one that installs updates.
func (c *cluster) stopSlowly(ctx context.Context, g *guest, _ string) error {
	const (
		probe = "hamgr protect %s --probe tcp://%s:7080 --probe-interval 500ms --on-failure restart --restart-after 3s"
		delay = 8 * time.Second
	)
	err := inOrder(
		func() error { return c.remotely(ctx, g, probe, g.name, g.addr) },
		func() error { return wait.Sleep(ctx, 2*time.Second) }, // A probe that has never succeeded resets nothing.
		func() error { return c.linger(ctx, g) },
		func() error { return c.remotely(ctx, g, "hamgr stop %s --wait=false", g.name) },
		func() error { return c.awaitShutdown(ctx, g) },
		func() error { return wait.Sleep(ctx, delay) },
		func() error {
			if p, err := c.protection(ctx, g); err != nil || len(p.RecentResets(time.Now())) == 0 {
				return err
			}
			return fmt.Errorf("hamgr has reset %s during the shutdown that it had requested", g.name)
		},
	)
	return inOrder(
		func() error { return errors.Join(err, c.remotely(ctx, g, "hamgr protect %s --probe ''", g.name)) },
		func() error { return c.finishShutdown(ctx, g, false) },
		func() error { return c.start(ctx, g) },
	)
}
