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

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
)

// Prune removes the backups of a guest in dir that neither the policy nor a remaining backup needs. It skips
// backups that are in use. Every remaining backup is complete at every moment, so Prune may be interrupted.
// The verdicts say what was removed, even if there is an error.
func Prune(ctx context.Context, dir, domain string, p Policy) ([]Verdict, error) {
	return asuser.Get(asuser.ForDirectory(dir), func() ([]Verdict, error) { return prune(ctx, dir, domain, p) })
}

func prune(ctx context.Context, dir, domain string, p Policy) ([]Verdict, error) {
	verdicts, err := Plan(ctx, dir, domain, p)
	if err != nil {
		return nil, err
	}
	defer removeAbandoned(dir) // runs after the locks are released, as NFS cannot delete open files
	locks, err := lockExpired(verdicts)
	defer func() {
		for _, f := range locks {
			f.Close()
		}
	}()
	if err != nil {
		return nil, err
	}
	// A backup that finished before the locks were taken may need an expired one, so the plan is made again.
	if verdicts, err = Plan(ctx, dir, domain, p); err != nil {
		return nil, err
	}
	return verdicts, removeExpired(ctx, verdicts, locks)
}

// lockExpired locks the expired backups that are not in use, and returns the locks by directory.
func lockExpired(verdicts []Verdict) (map[string]*os.File, error) {
	locks := map[string]*os.File{}
	for _, v := range verdicts {
		if len(v.Keep) > 0 {
			continue
		}
		f, err := openRegular(v.path(manifestFile), os.O_RDWR) // NFS requires write access for an exclusive lock
		if err != nil {
			return locks, err
		}
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			locks[v.Dir] = f
			continue
		}
		f.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return locks, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
	}
	return locks, nil
}

// removeExpired removes the locked backups, always a child before its parent.
func removeExpired(ctx context.Context, verdicts []Verdict, locks map[string]*os.File) error {
	backups := make([]Backup, len(verdicts))
	for i, v := range verdicts {
		backups[i] = v.Backup
	}
	links, err := parentsOf(ctx, backups)
	if err != nil {
		return err
	}

	children := map[string]int{}
	for _, l := range links {
		children[l.parent]++
	}
	removable := func(v Verdict) bool {
		return len(v.Keep) == 0 && !v.Removed && locks[v.Dir] != nil && children[v.Dir] == 0
	}

	for i := slices.IndexFunc(verdicts, removable); i >= 0; i = slices.IndexFunc(verdicts, removable) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := verdicts[i].remove(); err != nil {
			return err
		}
		verdicts[i].Removed = true
		children[links[verdicts[i].Dir].parent]--
	}

	for i, v := range verdicts {
		if len(v.Keep) == 0 && !v.Removed {
			verdicts[i].Keep = []string{"in use"}
		}
	}
	return nil
}

// remove hides a backup in one durable step. removeAbandoned deletes its files.
func (b Backup) remove() error {
	dir := filepath.Dir(b.Dir)
	hidden := filepath.Join(dir, fmt.Sprint(prunedPrefix, checksum([]byte(b.Dir))[:16], "-", time.Now().UnixNano()))
	if err := os.Rename(b.Dir, hidden); err != nil {
		return err
	}
	if err := durable.SyncDir(dir); err != nil {
		return err
	}
	if marker := b.dependentMarker(); marker != "" {
		_ = removeFile(marker) // a leftover marker only keeps the parent longer
	}
	return nil
}
