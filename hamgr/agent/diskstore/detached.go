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

// A user can detach a disk from a guest that runs from one of hamgr's copies. That disk is no longer replicated, so
// hamgr must not delete its image together with the copy when a newer copy exists on another host.
//
// A guest leaves a host only through a replication session. Before each session, the host therefore marks the images
// that the session does not replicate as detached. hamgr never deletes a detached image.
//
// The images of a replica are not marked, because the primary has a newer version of each.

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
			found, err := markDetached(c, replicated)
			detached = append(detached, found...)
			if err != nil {
				return detached, fmt.Errorf("record which disks in %s are attached: %w", c.Dir, err)
			}
			if len(c.Info.Files) > 0 { // A new overlay has no record of its cluster yet.
				_ = s.Claim(Guest{Name: c.Domain, UUID: c.UUID}, c.DirGeneration) // The next session tries again.
			}
		}
		arrivedHere := c.Role == core.RolePrimary && c.Info.Commit.Session != ""
		thisStay = thisStay && !arrivedHere
	}
	return detached, nil
}

// markDetached makes the replicated images the only disks of a primary copy, and returns those that it has detached.
func markDetached(c Copy, replicated []string) (detached []string, err error) {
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
		found, readErr := storage.Detached(s.CopyDir(g, generation))
		paths = append(paths, found...)
		err = errors.Join(err, readErr)
	}
	return paths, err
}
