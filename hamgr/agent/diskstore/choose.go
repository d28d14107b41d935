package diskstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Restored returns the directory that a protected guest has run from since a failover to this host. It returns "" if
// there is none, or if the guest has since run on another host or from other images.
func (s Store) Restored(p core.Protection, state core.State) (string, error) {
	copies, err := s.history(Guest{Name: p.Domain, UUID: p.UUID}, state)
	if err != nil || len(copies) == 0 {
		return "", err
	}
	c := copies[len(copies)-1]
	_, ended := state.LastEnded(p.UUID)
	switch {
	case ended.UUID == p.UUID && c.DirGeneration <= ended.Generation || c.DirGeneration < p.DisksSince:
		return "", nil
	case c.foreign || c.originErr != nil || c.Role == core.RoleReplica:
		return "", c.originErr
	case c.Role == core.RolePrimary:
		if left, err := s.hasLeft(c); left || err != nil {
			return "", err
		}
		return c.Dir, nil
	}
	return "", fmt.Errorf("check whether %s has run from %s: %w", p.Domain, c.Dir, c.Info.Err)
}

// ErrNoCopy means that a host has no copy that a guest could be booted from.
var ErrNoCopy = errors.New("this host has no bootable copy of the guest's disks")

// NewestBootable returns the copy that a guest would be booted from on an operator's order. protocol.Newest chooses
// it. If the current timeline has none, the latest diverged copy is used. It fails if a copy that could be newer cannot
// be read.
func NewestBootable(copies []Copy) (Copy, error) {
	bootable := slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool { return !c.Bootable() })
	var candidates []protocol.Copy
	for _, c := range bootable {
		candidates = append(candidates, c.Copy)
	}

	var best Copy
	if newest, found := protocol.Newest(candidates); found {
		best = bootable[slices.Index(candidates, newest)]
	} else if len(bootable) > 0 { // All of them have diverged.
		best = bootable[len(bootable)-1]
	}

	for _, c := range copies {
		if c.State == core.CopyUnknown && c.DirGeneration > best.DirGeneration {
			return Copy{}, fmt.Errorf("read the copy in %s: %w", c.Dir, c.Info.Err)
		}
	}
	if best.Dir == "" {
		return Copy{}, ErrNoCopy
	}
	return best, nil
}

// ChecksumSource returns the copy before a generation that a checksum resync should compare with. Every block is
// verified, so a failed or diverged copy saves as much traffic as any other.
func ChecksumSource(copies []Copy, before uint64) (Copy, bool) {
	for _, c := range slices.Backward(copies) {
		if c.DirGeneration < before && !c.Unfinished() {
			return c, true
		}
	}
	return Copy{}, false
}
