package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// disturbStop disturbs hamgr stop while the guest shuts down.
func (c *cluster) disturbStop(ctx context.Context, g *guest, disturbance string) error {
	if err := c.linger(ctx, g); err != nil {
		return err
	}
	other := c.hostOf(g, "other")
	stopErr, err := c.overlap(ctx, g, disturbance,
		func() error { return c.sh(ctx, other, "hamgr stop %s", g.name) },
		func() error { return c.awaitShutdown(ctx, g) },
		func() error { return c.finishShutdown(ctx, g, false) },
	)
	if err := errors.Join(err, stopErr); err != nil {
		return err
	}
	return c.sh(ctx, other, "hamgr start %s", g.name)
}

// disturbReboot disturbs hamgr reboot while the guest shuts down.
func (c *cluster) disturbReboot(ctx context.Context, g *guest, disturbance string) error {
	if err := c.linger(ctx, g); err != nil {
		return err
	}
	other := c.hostOf(g, "other")
	rebootErr, err := c.overlap(ctx, g, disturbance,
		func() error { return c.sh(ctx, other, "hamgr reboot %s", g.name) },
		func() error { return c.awaitShutdown(ctx, g) },
		func() error {
			return c.eventually(ctx, func() error {
				_ = c.knock(ctx, g, "x") // It fails once the shutdown has continued.
				if c.hasBooted(ctx, g) {
					return nil
				}
				p, err := c.protection(ctx, g)
				return errors.Join(fmt.Errorf("%s has not rebooted, and is %s", g.name, p.Phase), err)
			})
		},
	)
	return errors.Join(err, rebootErr)
}

// disturbGrow disturbs hamgr grow while replication is suspended, and repeats the command if it fails.
func (c *cluster) disturbGrow(ctx context.Context, g *guest, disturbance string) error {
	g.size++
	host, other := g.host, c.hostOf(g, "other")
	grow := fmt.Sprintf("hamgr grow %s vda %dM", g.name, g.size)
	before, err := c.protection(ctx, g)
	if err != nil {
		return err
	}
	if disturbance == "power-off" {
		if err := g.expectBoot(); err != nil {
			return err
		}
	}
	growErr, err := c.overlap(ctx, g, disturbance,
		func() error { return c.sh(ctx, other, "%s", grow) },
		func() error {
			return c.soon(ctx, "the replication to be suspended", func() bool {
				status, _ := c.api(other).Status(ctx) // After an error, the guest is not found below.
				p, err := status.Guest(g.name)
				return err == nil && p.Generation != before.Generation
			})
		},
		func() error {
			if disturbance != "power-off" {
				return nil
			}
			// The guest is lost until its host returns, unless it had a replica again in time.
			g.host = ""
			return c.eventually(ctx, func() error {
				p, err := c.protection(ctx, g)
				switch {
				case err != nil || p.Primary != host || c.hasBooted(ctx, g):
					return err
				case p.Phase == core.Lost:
					return c.sh(ctx, other, "hamgr start %s", g.name)
				}
				return fmt.Errorf("%s has not yet reported that %s is gone", host, g.name)
			})
		},
	)
	if err != nil || growErr == nil {
		return err
	}
	return inOrder(
		func() error {
			// The guest may be solo until it is told otherwise, or may already be protected again.
			return c.eventually(ctx, func() error {
				return c.sh(ctx, other, "hamgr protect %s || hamgr status %[1]s | grep -E '^phase +protected'", g.name)
			})
		},
		func() error { return c.sh(ctx, other, "%s", grow) },
	)
}

// disturbRollback disturbs a rollback on the guest's host while it waits for the guest to shut down.
func (c *cluster) disturbRollback(ctx context.Context, g *guest, disturbance string) error {
	if err := errors.Join(c.needBackup(ctx, g), c.linger(ctx, g)); err != nil {
		return err
	}
	host, backups := g.host, g.bootableBackups()
	chosen := backups[g.records%len(backups)]
	rollBack := func() error { return c.sh(ctx, host, "hamgr rollback %s %s --yes", g.name, chosen.dir) }
	rollbackErr, err := c.overlap(ctx, g, disturbance, rollBack,
		func() error { return c.awaitShutdown(ctx, g) },
		func() error { return c.finishShutdown(ctx, g, true) },
	)
	if err == nil && rollbackErr != nil {
		// The guest ignores a stop while it boots, and a rollback needs it to run unless it is on the same host.
		err = inOrder(
			func() error { return c.revive(ctx, g) },
			func() error { return c.ask(ctx, g, "/disk", new(any)) },
			rollBack,
		)
	}
	if err != nil {
		return err
	}
	if g.mayLose > 0 { // The replaced disks may lack the last write.
		g.data.list = nil
	}
	g.host, g.mayLose = host, 0
	g.goBackTo(chosen)
	return c.abandonOldCopies(ctx, g)
}

// disturbBackup disturbs a full backup. If that fails, the next incremental backup must succeed.
func (c *cluster) disturbBackup(ctx context.Context, g *guest, disturbance string) error {
	saved, err := c.expectedBackup(ctx, g)
	if err != nil {
		return err
	}
	other, ended := c.hostOf(g, "other"), make(chan struct{})
	dir := c.bed.PathOn(other, backupDir)
	backupErr, err := c.overlap(ctx, g, disturbance,
		func() (err error) {
			defer close(ended)
			saved.dir, err = c.runBackup(ctx, other, g, "full")
			return err
		},
		func() error {
			return c.soon(ctx, "the backup to start", func() bool {
				select {
				case <-ended:
					return true
				default:
					entries, _ := os.ReadDir(dir) // The backup may not have created it yet.
					return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
						return strings.HasPrefix(e.Name(), ".hamgr-partial-")
					})
				}
			})
		},
		func() error { return c.settle(ctx) },
	)
	switch {
	case err != nil:
		return err
	case backupErr != nil:
		err = errors.Join(c.checkData(ctx, g), c.backUp(ctx, g, "incremental"))
	default:
		g.backups = append(g.backups, saved)
	}
	return errors.Join(err, c.sh(ctx, other, "hamgr backup verify %s %s", g.name, backupDir))
}
