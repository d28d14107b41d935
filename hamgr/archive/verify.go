package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// Verifier checks backups by reading all of their data. If it is given the backups oldest first, it reads the data
// that several backups share only once.
type Verifier struct {
	Progress Progress // reports on one backup at a time

	good map[string]bool // the directories of the backups that have passed
}

// Verify checks everything that a restore of b needs, and every file that its manifest lists. It marks a damaged
// backup, and removes the mark from a backup that passes. The error is ErrDamaged if the backup is damaged.
func (v *Verifier) Verify(ctx context.Context, b Backup) error {
	c, err := b.OpenChain(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	parentIsGood := len(c.all) > 1 && v.good[c.all[1].Dir]
	read := func(_ uint64, inherited bool) bool { return !inherited || !parentIsGood }
	if err := c.check(ctx, scan{read: read, trustParent: parentIsGood}, v.Progress); err != nil {
		return c.record(err)
	}
	if _, _, err := b.Guest(true); err != nil {
		return c.record(err)
	}
	if v.good == nil {
		v.good = map[string]bool{}
	}
	v.good[b.Dir] = true
	if !exists(b.path(damagedFile)) {
		return nil
	}
	if err := removeFile(b.path(damagedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the backup is intact, but its damage marker could not be removed: %w", err)
	}
	return nil
}

// check compares the files of the newest backup with its manifest, and scans its disks.
func (c *Chain) check(ctx context.Context, s scan, report Progress) error {
	for _, want := range c.listed() {
		if err := c.checkFile(want); err != nil {
			return err
		}
	}
	s.progress = &progress{report: report, total: c.Size()}
	for _, d := range c.Disks {
		if err := c.checkDisk(ctx, d, s); err != nil {
			return err
		}
	}
	return nil
}

func (b Backup) mismatch(name string) error {
	return damage(fmt.Errorf("%s is damaged: it does not match its checksum in the manifest", b.path(name)))
}

func (c *Chain) checkDisk(ctx context.Context, d Disk, s scan) error {
	if c.External {
		list, err := c.openSums(d)
		list.close()
		return err
	}
	r, err := c.openDisk(d)
	if err != nil {
		return err
	}
	defer r.close()
	if len(r.layers) > 1 && s.trustParent {
		if s.parent, err = c.all[1].openSums(d); err != nil {
			return err
		}
		defer s.parent.close()
	}
	return r.scan(ctx, s)
}

// CheckSums compares the checksum files of the backup with its manifest. An export needs nothing else of its parent.
func (b Backup) CheckSums() error {
	for _, d := range b.Disks {
		list, err := b.openSums(d)
		if err != nil {
			return err
		}
		list.close()
		if f, listed := b.file(d.sumsName()); listed {
			if err := b.checkFile(f); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b Backup) checkFile(want File) error {
	got, err := describeFile(b.path(want.Name), slices.Contains(b.Sums, want))
	if err == nil && got != want {
		return b.mismatch(want.Name)
	}
	return damage(err)
}
