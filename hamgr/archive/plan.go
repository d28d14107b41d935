package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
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
