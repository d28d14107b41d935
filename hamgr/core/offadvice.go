package core

import (
	"fmt"

	"github.com/hamgr/hamgr/internal/shell"
)

// startFailure says why a guest that should run is still off, or returns "".
func (p Protection) startFailure() string {
	if p.Phase != Off || p.Refused[p.Primary] == "" || !p.RefusedAt.Equal(p.Since) {
		return ""
	}
	return "it is off, because " + p.Refused[p.Primary]
}

// OffAdvice says how a guest that is off can be started while its host is down.
func (p Protection) OffAdvice() string {
	switch name := shell.Arg(p.Domain); {
	case p.Spare.Complete && p.Edited:
		return fmt.Sprintf("run hamgr start %s to boot it on %s with all its writes, but older settings", name, p.Spare.Node)
	case p.Spare.Complete:
		return fmt.Sprintf("run hamgr start %s to boot it on %s with no data loss", name, p.Spare.Node)
	case p.Spare.Node != "":
		return fmt.Sprintf("run hamgr start --lose-newer-writes %s to boot it on %s from its disks as of %s",
			name, p.Spare.Node, moment(p.Spare.Of))
	}
	return "no other host has its disks"
}

// OffAdvice is Protection.OffAdvice, but does not recommend a replica whose storage has failed.
func (s State) OffAdvice(p Protection) string {
	onReplica := p
	onReplica.Backup = p.Spare.Node
	if fault, failed := s.FailedStorage(onReplica, onReplica.Backup); failed {
		return "its replica is unusable, because " + fault.Describe(onReplica.Backup)
	}
	return p.OffAdvice()
}

// DescribeMissingImage returns a clause about Remarks.MissingImage.
func (p Protection) DescribeMissingImage() string {
	return "its image " + p.MissingImage + " is missing or unreadable on " + p.Primary
}

// MissingImageAdvice says what to do about Remarks.MissingImage.
func (p Protection) MissingImageAdvice() string {
	if p.Spare.Node == "" {
		return "make the image available again, or restore a backup"
	}
	return "make the image available again, or " + p.OffAdvice()
}

// LostDisksAdvice says what to do about a guest whose disks on its primary cannot be used.
func (p Protection) LostDisksAdvice() string {
	switch repair := "repair or mount the storage on " + p.Primary; {
	case p.Spare.Node == "" || p.Spare.Node == p.Primary:
		return repair + ", or restore a backup; no other host has its disks"
	case !p.Spare.stale() || p.StartsBesideCompleteReplica():
		return fmt.Sprintf("%s, or run hamgr start %s when the replica on %s is available",
			repair, shell.Arg(p.Domain), p.Spare.Node)
	default:
		return repair + ", or " + p.OffAdvice()
	}
}
