package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// This file contains the procedures that concern one guest.

// remotely runs a script on a host that has neither the guest nor its replica.
func (c *cluster) remotely(ctx context.Context, g *guest, format string, args ...any) error {
	return c.sh(ctx, c.hostOf(g, "other"), format, args...)
}

func (c *cluster) protect(ctx context.Context, g *guest) error {
	return c.remotely(ctx, g, "hamgr protect %s --mode %s", g.name, g.mode)
}

func (c *cluster) move(ctx context.Context, g *guest, role string) error {
	g.host = c.hostOf(g, role)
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
	if g.size++; variant != "virsh" {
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
	}
	return inOrder(
		func() error { return c.sh(ctx, g.host, "%s", script) },
		func() error { return c.write(ctx, g) },
		func() error { return c.protect(ctx, g) },
	)
}

func (c *cluster) backUp(ctx context.Context, g *guest, variant string) error {
	saved, err := c.expectedBackup(ctx, g)
	if err == nil {
		saved.dir, err = c.runBackup(ctx, c.hostOf(g, "other"), g, variant)
	}
	if err == nil {
		g.backups = append(g.backups, saved)
	}
	return err
}

func (c *cluster) runBackup(ctx context.Context, host string, g *guest, variant string) (dir string, err error) {
	args := []string{"backup", g.name, backupDir}
	if variant == "incremental" {
		args = append(args, "--since last")
	}
	made, err := query[archive.Backup](ctx, c, host, args...)
	c.log.Printf("%s: hamgr %s: %s (error: %v)", host, args, made.Dir, err)
	return made.Dir, err
}

// expectedBackup returns what a backup would contain now. It has the definition that the guest runs with, without
// pending changes.
func (c *cluster) expectedBackup(ctx context.Context, g *guest) (backup, error) {
	saved := backup{content: g.content, data: g.data.snapshot()}
	text, err := c.output(ctx, g.host, "virsh dominfo "+g.name+" | awk '/^Max memory/ {print $3 / 1024}'")
	if err == nil {
		_, err = fmt.Sscan(text, &saved.memory)
	}
	return saved, err
}

func (g *guest) bootableBackups() []backup {
	return slices.DeleteFunc(slices.Clone(g.backups), func(b backup) bool { return b.bridgeGone })
}

// needBackup makes sure that the guest has a backup that can boot, and has written since.
func (c *cluster) needBackup(ctx context.Context, g *guest) error {
	if len(g.bootableBackups()) > 0 {
		return nil
	}
	return errors.Join(c.backUp(ctx, g, "full"), c.write(ctx, g))
}

func (c *cluster) prune(ctx context.Context, g *guest, count string) error {
	if err := c.needBackup(ctx, g); err != nil {
		return err
	}
	if err := c.remotely(ctx, g, "hamgr backup prune %s %s --keep-last %s", g.name, backupDir, count); err != nil {
		return err
	}
	intact, err := query[[]archive.Backup](ctx, c, g.host, "backup verify", g.name, backupDir)
	if err != nil {
		return err
	}
	gone := func(b backup) bool {
		return !slices.ContainsFunc(intact, func(a archive.Backup) bool { return a.Dir == b.dir })
	}
	keep, _ := strconv.Atoi(count)
	if wanted := g.backups[max(0, len(g.backups)-keep):]; slices.ContainsFunc(wanted, gone) {
		return fmt.Errorf("pruning has removed one of %v", wanted)
	}
	g.backups = slices.DeleteFunc(g.backups, gone)
	for _, old := range g.backups[:max(0, len(g.backups)-keep)] {
		needsIt := func(a archive.Backup) bool { return a.Since != "" && filepath.Join(a.Dir, a.Since) == old.dir }
		if !slices.ContainsFunc(intact, needsIt) {
			return fmt.Errorf("pruning has kept %s, although no backup depends on it", old.dir)
		}
	}
	return nil
}

// goBack chooses one of the guest's backups, and resets the model to it.
func (g *guest) goBack() (dir string) {
	backups := g.bootableBackups()
	return g.goBackTo(backups[g.records%len(backups)])
}

func (g *guest) goBackTo(b backup) (dir string) {
	g.content = b.content
	g.data.replace(b.data)
	g.copies.newTimeline()
	return b.dir
}

// restore follows "Restore a guest" in docs/backups.md.
func (c *cluster) restore(ctx context.Context, g *guest, role string) error {
	return inOrder(
		func() error { return c.needBackup(ctx, g) },
		func() error { return c.stop(ctx, g) },
		func() error { // The shutdown has renamed the replica's directory.
			disks, err := query[apiv1.GuestDisks](ctx, c, g.host, "disks", g.name)
			g.copies.remember(disks.Copies)
			return err
		},
		func() error {
			g.host = c.hostOf(g, role)
			return c.sh(ctx, g.host, "hamgr unprotect %s; hamgr restore %[1]s %s --yes; virsh start %[1]s",
				g.name, g.goBack())
		},
		func() error { return c.checkData(ctx, g) },
		func() error { return c.protect(ctx, g) },
	)
}

// rollBack follows "Roll back to a backup" in docs/recipes.md.
func (c *cluster) rollBack(ctx context.Context, g *guest, role string) error {
	if err := errors.Join(c.needBackup(ctx, g), g.expectBoot()); err != nil {
		return err
	}
	g.host = c.hostOf(g, role)
	if err := c.sh(ctx, g.host, "hamgr rollback %s %s --yes", g.name, g.goBack()); err != nil {
		return err
	}
	return c.abandonOldCopies(ctx, g)
}

// abandonOldCopies is for the copies that a rollback's move and shutdown have created on the old timeline.
func (c *cluster) abandonOldCopies(ctx context.Context, g *guest) error {
	disks, err := query[apiv1.GuestDisks](ctx, c, g.host, "disks", g.name)
	g.copies.remember(slices.DeleteFunc(disks.Copies, func(c apiv1.DiskCopy) bool { return c.State == core.CopyUpToDate }))
	g.copies.newTimeline()
	return err
}

// rewire rolls a guest back to a backup whose bridge has since been removed. hamgr may refuse that, but the guest must
// then keep running undisturbed.
func (c *cluster) rewire(ctx context.Context, g *guest, role string) error {
	const change = "hamgr solo %s -- virsh %s-interface %[1]s bridge %[3]s --mac 52:54:00:79:00:%02[4]x --live --config"
	err := inOrder(
		func() error { return c.onAllHosts(ctx, "ip link add old0 up type bridge") },
		func() error { return c.sh(ctx, g.host, change, g.name, "attach", "old0 --model virtio", g.number) },
		func() error { return c.settle(ctx) },
		func() error { return c.backUp(ctx, g, "incremental") },
		func() error { return c.sh(ctx, g.host, change, g.name, "detach", "", g.number) },
		func() error { return c.settle(ctx) },
		func() error { return c.onAllHosts(ctx, "ip link delete old0") },
		func() error { return c.checkData(ctx, g) },
		func() error { return c.write(ctx, g) },
		g.disconnect,
	)
	if err != nil {
		return err
	}
	old, host := &g.backups[len(g.backups)-1], c.hostOf(g, role)
	old.bridgeGone = true
	refusal := c.sh(ctx, host, "hamgr rollback %s %s --yes --timeout %s", g.name, old.dir, c.patience/2)
	if refusal == nil {
		g.host, g.boot = host, ""
		g.goBackTo(*old)
		return c.abandonOldCopies(ctx, g)
	}
	p, err := c.protection(ctx, g)
	if err == nil && (p.Phase != core.Protected || p.Primary != g.host) {
		return fmt.Errorf("a failed rollback has left %s %s on %s: %w", g.name, p.Phase, p.Primary, refusal)
	}
	return err
}
