package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// MaxChain is the largest number of backups in a chain. libvirt opens at most 200 images on top of each other.
	MaxChain = 100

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
