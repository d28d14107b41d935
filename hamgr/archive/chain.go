package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// MaxChain is the largest number of backups in a chain. libvirt opens at most 200 images on top of each other.
	MaxChain = 100

	// QEMU appends each relative backing file name to the directory of the image above it and never removes "..",
	// so the path grows with every backup in a chain. maxPath stays below PATH_MAX, and dirAllowance is reserved
	// for the directory, so that the chain still opens after it was moved.
	maxPath      = 4000
	dirAllowance = 1024

	// lockTimeout limits how long a reader waits for a prune that has locked a backup.
	lockTimeout = time.Minute
	lockPoll    = 50 * time.Millisecond
)

// Chain is a backup and its ancestors. None of them can be pruned until the chain is closed.
type Chain struct {
	Backup // the newest backup

	all    []Backup // newest first
	broken error    // why the parent of the last backup in all could not be opened
	locks  []*os.File
}

// OpenChain locks the backup and its ancestors. A missing ancestor is reported only when its data is needed.
func (b Backup) OpenChain(ctx context.Context) (*Chain, error) {
	c := &Chain{Backup: b}
	if err := c.add(ctx, b); err != nil {
		c.Close()
		return nil, err
	}
	for c.broken == nil && b.hasParent() {
		b, c.broken = b.parent()
		if c.broken == nil {
			c.broken = c.add(ctx, b)
		}
	}
	return c, nil
}

// add takes a shared lock on a backup, and appends it to the chain.
func (c *Chain) add(ctx context.Context, b Backup) error {
	if len(c.all) > 2*MaxChain || slices.ContainsFunc(c.all, func(o Backup) bool { return o.Dir == b.Dir }) {
		return damage(fmt.Errorf("the chain of %s contains a cycle or is too long", c.Dir))
	}
	f, err := openRegular(b.path(manifestFile), os.O_RDONLY)
	if err != nil {
		return damage(err)
	}
	c.locks = append(c.locks, f)
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	// Other errors mean that the file system has no locks. Prune refuses to run there.
	locked := func() bool { return !errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK) }
	if err := wait.Until(ctx, lockPoll, locked); err != nil {
		return fmt.Errorf("%s is locked by a prune: %w", b.Dir, err)
	}
	if _, err := lstat(f.Name()); err != nil {
		return fmt.Errorf("%s has just been pruned: %w", b.Dir, err)
	}
	c.all = append(c.all, b)
	return nil
}

// Close releases the locks.
func (c *Chain) Close() {
	for _, f := range c.locks {
		f.Close()
	}
	c.locks = nil
}

// hasParent reports whether the backup needs another one. An external backup only records what it was compared with.
func (b Backup) hasParent() bool { return b.Since != "" && !b.External }

// parent opens the backup that b builds on.
func (b Backup) parent() (Backup, error) {
	// Earlier releases computed Since without resolving symbolic links, so both paths are tried.
	p, err := Open(filepath.Join(b.named, b.Since))
	if direct := b.path(b.Since); exists(direct) {
		p, err = Open(direct)
	}
	// They also mistook a link such as "latest" for a backup. It pointed to the preceding backup at the time.
	viaLink := b.Legacy() && !backupName.MatchString(filepath.Base(b.Since))
	if viaLink && (err != nil || !p.Time.Before(b.Time)) {
		if previous, ok := b.preceding(); ok {
			return previous, nil
		}
	}
	if err == nil && (p.Domain != b.Domain || p.External) {
		err = fmt.Errorf("%s contains no images of %s", p.Dir, b.Domain)
	}
	if err != nil {
		return p, damage(fmt.Errorf("%s needs the earlier backup %s: %w", b.Name(), filepath.Base(b.Since), err))
	}
	return p, nil
}

// preceding returns the newest backup with images that is older than b and in the same directory.
func (b Backup) preceding() (previous Backup, ok bool) {
	l, _ := List(filepath.Dir(b.Dir), b.Domain) // the caller reports the missing parent
	for _, o := range l.Backups {
		if !o.External && o.Time.Before(b.Time) {
			previous, ok = o, true
		}
	}
	return previous, ok
}

// Problem returns what is known to be wrong with the chain without reading its data: a missing or truncated file, or
// damage that an earlier verification found.
func (c *Chain) Problem() error {
	for _, b := range c.all {
		if err := b.knownDamage(); err != nil {
			return err
		}
	}
	return c.broken
}

// CanExtend returns the reason why no incremental backup in dir may build on the chain. limit is the largest number
// of backups that the chain may then contain.
func (c *Chain) CanExtend(dir string, limit int) error {
	if c.External {
		return fmt.Errorf("%s was read over NBD and contains no images", c.Dir)
	}
	if err := c.Problem(); err != nil {
		return err
	}
	if len(c.all) >= min(limit, MaxChain) {
		return fmt.Errorf("the chain has reached its maximum length of %d", len(c.all))
	}

	dir, err := realPath(dir)
	if err != nil {
		return err
	}
	since, err := filepath.Rel(filepath.Join(dir, c.Name()), c.Dir)
	if err != nil {
		return err
	}

	length := max(len(dir), dirAllowance) + 2*len(c.Name()) + len(since)
	for i, b := range c.all {
		if err := b.checkUnmodified(); err != nil {
			return err
		}
		if b.hasParent() && b.path(b.Since) != c.all[i+1].Dir {
			return fmt.Errorf("%s refers to its parent through a symbolic link", b.Dir)
		}
		length += len(b.Since) + 1
	}

	if length > maxPath {
		return fmt.Errorf("QEMU could not open a chain of more than %d backups with names of this length", len(c.all))
	}
	return nil
}

// checkUnmodified returns an error if an image was written to after the backup, for example by a guest that was booted
// from it.
func (b Backup) checkUnmodified() error {
	for _, d := range b.Disks {
		st, err := lstat(b.path(d.imageName()))
		if err != nil {
			return err
		}
		if st.ModTime().UnixNano() != d.Modified {
			return fmt.Errorf("%s was changed after the backup", b.path(d.imageName()))
		}
	}
	return nil
}
