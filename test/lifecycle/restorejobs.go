package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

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
	g.copies.remember(slices.DeleteFunc(disks.Copies, func(c apiv1.DiskCopy) bool {
		return c.State == core.CopyUpToDate
	}))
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
