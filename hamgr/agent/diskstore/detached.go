package diskstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

// A newer copy supersedes an older one only for the disks that both contain. A guest leaves a host only through a
// replication session, so the host knows which disks continue elsewhere: those of the session. Before each session, it
// takes all other disks out of its copy. They are then detached, and only their user deletes them.
//
// A replica needs no such care. Each of its disks has a newer version on the primary, which is either replicated
// further or kept there.

// PrepareSession must succeed before this host replicates a guest. replicated lists the images of the session. A
// detached image that is among them becomes part of its copy again. The result lists the newly detached images.
func (s Store) PrepareSession(g Guest, replicated []string, state core.State) (detached []string, err error) {
	copies, err := s.history(g, state)
	if err != nil {
		return nil, err
	}
	thisStay := true // The earlier copies were dealt with before the guest last left this host.
	for _, c := range slices.Backward(copies) {
		if thisStay && c.Role != core.RoleReplica && !c.Diverged { // A diverged copy is kept as a whole.
			found, err := s.sortDisks(c, replicated)
			if detached = append(detached, found...); err != nil {
				return detached, fmt.Errorf("record which disks in %s are attached: %w", c.Dir, err)
			}
		}
		arrivedHere := c.Role == core.RolePrimary && c.Info.Commit.Session != ""
		thisStay = thisStay && !arrivedHere
	}
	return detached, nil
}

// sortDisks makes the replicated images the only disks of a primary copy, and returns those that it has detached.
func (s Store) sortDisks(c Copy, replicated []string) (detached []string, err error) {
	files, filesErr := storage.Files(c.Dir)
	earlier, earlierErr := storage.Detached(c.Dir)
	if err := errors.Join(filesErr, earlierErr); err != nil {
		return nil, err
	}
	disks := slices.DeleteFunc(files, func(path string) bool { return !image.IsDiskFile(path) })
	for _, path := range slices.Concat(disks, earlier) {
		attached, err := isAmong(path, replicated)
		if err != nil {
			return detached, err
		}
		if err := storage.SetDetached(path, !attached); err != nil {
			return detached, err
		}
		if !attached && !slices.Contains(earlier, path) {
			detached = append(detached, path)
		}
	}
	if len(c.Info.Files) > 0 { // It may be a new overlay. After an error, the next session tries again.
		_ = s.Claim(Guest{Name: c.Domain, UUID: c.UUID}, c.DirGeneration)
	}
	return detached, nil
}

// isAmong reports whether one of the paths leads to the file. A path that cannot be examined does not.
func isAmong(file string, paths []string) (bool, error) {
	stat, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return slices.Contains(paths, file), nil
	}
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(paths, func(path string) bool {
		other, err := os.Stat(path)
		return err == nil && os.SameFile(stat, other)
	}), nil
}

// Detached returns the paths of a guest's detached disks on this host.
func (s Store) Detached(g Guest) (paths []string, err error) {
	generations, err := s.generations(g)
	for _, generation := range generations {
		found, unread := storage.Detached(s.CopyDir(g, generation))
		paths, err = append(paths, found...), errors.Join(err, unread)
	}
	return paths, err
}
