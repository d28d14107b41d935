package core

import "time"

// A guest whose disks have failed is started from its replica, if that loses nothing. The start always goes to the
// primary first, because only that host knows that the guest is still off (invariant I2), and whether its images are
// usable and unchanged. If they are lost, it passes the start on with BootSpare.

// These limit how long after a shutdown a start waits for the replica to receive the guest's final writes.
const (
	finalWritesPatience = 10 * time.Second // if the guest's storage has failed
	probePatience       = 5 * time.Second  // otherwise; a failure that began before the shutdown is reported by then
)

// StartCommand returns the command that starts a guest that is off.
func (s State) StartCommand(p Protection, cause string) Command {
	spare := &Spare{CompleteAt: p.Generation + 1}
	return Command{Kind: Start, Domain: p.Domain, Generation: p.Generation, Cause: cause, Spare: spare}
}

// StartsBesideCompleteReplica reports whether the guest is being started, and its replica lacks nothing until it runs.
func (p Protection) StartsBesideCompleteReplica() bool {
	return p.Recovery() == RecoveryStart && p.Spare.CompleteAt == p.Generation
}

// HealthyCopy returns another host that has all of the guest's writes, on storage that is not known to have failed. It
// returns "" if there is none.
func (s State) HealthyCopy(p Protection) (host string) {
	if s.HasSoundReplica(p) {
		return p.Backup
	}
	complete := !p.Spare.stale() || p.StartsBesideCompleteReplica()
	if !complete || p.Spare.Node == p.Primary {
		return ""
	}
	p.Backup = p.Spare.Node
	if _, failed := s.FailedStorage(p, p.Backup); failed {
		return ""
	}
	return p.Backup
}

// SendsFinalWrites reports whether a guest has just shut down with a replica, which is about to become complete.
func (p Protection) SendsFinalWrites(now time.Time) bool {
	justLeft := p.Spare.Of.Equal(p.Since) && within(finalWritesPatience, p.Since, now)
	return p.Phase == Off && justLeft && !p.Spare.Complete && !p.Spare.Ran && p.Transfer.Host == ""
}

// AwaitsFinalWrites reports whether a guest has just shut down on storage that has failed, or may have. A start would
// keep its replica from becoming complete.
func (s State) AwaitsFinalWrites(p Protection, now time.Time) bool {
	incomplete := p.Phase == Off && p.Spare.Node != "" && !p.Spare.Complete
	if !incomplete {
		return false
	}
	if _, failed := s.FailedStorage(p, p.Primary); failed {
		return within(finalWritesPatience, p.Spare.Of, now)
	}
	probed := len(s.Parts[p.Primary]) > 0
	return probed && within(probePatience, p.Spare.Of, now)
}
