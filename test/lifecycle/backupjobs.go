package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/hamgr/hamgr/hamgr/archive"
)

// backUp makes a backup, and adds it to the model. The variant of the step is "full" or "incremental".
func (c *cluster) backUp(ctx context.Context, g *guest, variant string) error {
	saved, err := c.expectedBackup(ctx, g)
	if err != nil {
		return err
	}
	saved.dir, err = c.runBackup(ctx, c.hostOf(g, "other"), g, variant)
	if err != nil {
		return err
	}
	g.backups = append(g.backups, saved)
	return nil
}

func (c *cluster) runBackup(ctx context.Context, host string, g *guest, variant string) (dir string, err error) {
	args := []string{"backup", g.name, backupDir}
	if variant == "incremental" {
		args = append(args, "--since", "last")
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
	if err != nil {
		return saved, fmt.Errorf("get the memory size of %s: %w", g.name, err)
	}
	if _, err := fmt.Sscan(text, &saved.memory); err != nil {
		return saved, fmt.Errorf("parse the memory size %q of %s: %w", text, g.name, err)
	}
	return saved, nil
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

// prune keeps the last count backups. It checks that they are intact, and that only their bases remain besides them.
func (c *cluster) prune(ctx context.Context, g *guest, count string) error {
	keep, err := strconv.Atoi(count)
	if err != nil {
		return fmt.Errorf("the number of backups to keep: %w", err)
	}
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
	wanted := g.backups[max(0, len(g.backups)-keep):]
	if slices.ContainsFunc(wanted, gone) {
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
