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
)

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
