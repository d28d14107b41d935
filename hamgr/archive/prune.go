package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
)

// Verdict is the decision about one backup.
type Verdict struct {
	Backup
	Keep    []string `json:"keep,omitempty"` // the reasons to keep the backup; empty if it is to be removed
	Removed bool     `json:"removed"`
}

// Plan applies a policy to the backups of a guest in dir without removing anything. The result is sorted oldest
// first. Plan fails if a manifest cannot be read, because that backup may need any of the others.
func Plan(ctx context.Context, dir, domain string, p Policy) ([]Verdict, error) {
	if err := p.Validate(); err != nil {
		return nil, err
	}
	l, err := List(dir, domain)
	if err != nil {
		return nil, err
	}
	if len(l.Unreadable) > 0 {
		u := l.Unreadable[0]
		return nil, fmt.Errorf("%s may depend on other backups; repair it or move it away: %w", u.Dir, u.Err)
	}

	parents, err := parentsOf(ctx, l.Backups)
	if err != nil {
		return nil, err
	}
	keep := p.choose(l.Backups, parents)
	for _, b := range l.Backups {
		dependents, err := b.dependents()
		if err != nil {
			return nil, err
		}
		keep[b.Dir] = append(keep[b.Dir], dependents...)
	}

	for _, b := range l.Backups {
		// The ancestors of a kept backup are kept too. The limit on the steps ends a cycle.
		for dir, steps := b.Dir, 0; len(keep[dir]) > 0 && parents[dir].parent != "" && steps < len(parents); steps++ {
			child := filepath.Base(dir)
			if dir = parents[dir].parent; len(keep[dir]) == 0 {
				keep[dir] = []string{"needed by " + child}
			}
		}
	}
	verdicts := make([]Verdict, len(l.Backups))
	for i, b := range l.Backups {
		verdicts[i] = Verdict{Backup: b, Keep: keep[b.Dir]}
	}
	return verdicts, nil
}

// link is what a plan knows about a backup.
type link struct {
	parent  string // its directory; empty if there is none or it is gone
	damaged bool   // the backup itself is damaged, or its parent is gone
}

// parentsOf reads the links between backups, including those to ancestors in other directories.
func parentsOf(ctx context.Context, backups []Backup) (map[string]link, error) {
	links := map[string]link{}
	for queue := slices.Clone(backups); len(queue) > 0; queue = queue[1:] {
		b := queue[0]
		if _, seen := links[b.Dir]; seen {
			continue
		}
		var l link
		problem := b.knownDamage()
		if b.hasParent() {
			parent, err := b.parent()
			switch {
			case err == nil:
				l.parent = parent.Dir
				queue = append(queue, parent)
			case !errors.Is(err, fs.ErrNotExist):
				return nil, err
			default:
				problem = err
			}
		}

		if problem != nil && !errors.Is(problem, ErrDamaged) {
			return nil, problem
		}
		l.damaged = problem != nil
		links[b.Dir] = l
	}

	return links, ctx.Err()
}

// intact reports whether neither a backup nor any of its ancestors is damaged.
func intact(dir string, links map[string]link) bool {
	for range len(links) + 1 { // more steps would be a cycle
		if dir == "" {
			return true
		}
		if links[dir].damaged {
			return false
		}
		dir = links[dir].parent
	}
	return false
}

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
