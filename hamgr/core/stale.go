package core

import (
	"slices"
	"time"
)

// Spare is a stale replica of a guest in restart mode: a complete copy of its disks that may lack acknowledged writes.
// It is either a replica that is no longer updated, or the disks on a previous primary. The guest is booted from it
// only at an operator's request.
//
// A replica from which the guest failed to boot after a failover is also recorded as a Spare. It lacks no writes until
// the guest runs again, so its host retries the boot automatically.
type Spare struct {
	Node string    `json:"node"`
	Of   time.Time `json:"of"`            // it has every write that was acknowledged before this time
	Ran  bool      `json:"ran,omitempty"` // the guest has run from it

	NotBooted string `json:"not_booted,omitempty"` // why the boot after a failover failed, if it did
	Complete  bool   `json:"complete,omitempty"`   // the guest is off, and the replica has all its writes, flushed
	Unclean   bool   `json:"unclean,omitempty"`    // it is not crash-consistent; see CopyUnclean

	// CompleteAt is the generation of a start that began while the replica was complete. Any other value only shows
	// that the generation has been raised since. Command.Spare of Start sets it to ask for that record.
	CompleteAt uint64 `json:"complete_at,omitempty"`
}

// stale reports whether the replica may lack acknowledged writes.
func (r Spare) stale() bool { return r.NotBooted == "" && !r.Complete }

// durable reports whether the replica survives a reboot of its host, because it has been flushed.
func (r Spare) durable() bool { return r.Ran || !r.stale() }

// LacksWrites reports whether a guest that is booted from the replica may go back in time.
func (r Spare) LacksWrites() bool { return r.stale() }

// WithoutRemovedReplicas returns the state without the stale replicas on hosts that have been removed, so that nothing
// offers them to a user. The stored state keeps them, because such a host may join again with its disks.
func (s State) WithoutRemovedReplicas() State {
	for name, p := range s.Protections {
		if _, member := s.Nodes[p.Spare.Node]; p.Spare.Node != "" && !member {
			p.Spare = Spare{}
			s.Protections = with(s.Protections, name, p)
		}
	}
	return s
}

// BootsSpare reports whether node must boot the guest from its stale replica.
func (p Protection) BootsSpare(node string) bool {
	return p.Primary == node && p.Recovery() == RecoveryBootStaleReplica
}

// LacksSpare reports whether a stale replica that a host has found should be recorded. That is so if the lost guest has
// none or an older one, or if the details of the known one have changed.
func (p Protection) LacksSpare(found Spare) bool {
	known := p.Spare
	newer := known.NotBooted == "" && found.Of.After(known.Of)
	otherCause := known.Node == found.Node && (known.NotBooted != found.NotBooted || found.Unclean && !known.Unclean)
	return p.mayBootOn(found.Node) && (known.Node == "" || newer || otherCause)
}

// mayBootOn reports whether a stale replica on node could be used: the guest is lost, and no third host has a copy that
// could be resumed.
func (p Protection) mayBootOn(node string) bool {
	return p.Phase == Lost && node != p.Primary && (p.Former == "" || p.Former == node)
}

// Left returns when a lost guest left a host, which is the age of its disks there. It is zero if the guest was never
// there, or if the event has been discarded.
func (s State) Left(p Protection, host string) time.Time {
	if p.Former == host {
		return p.Since
	}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind == FailOver && e.Domain == p.Domain && e.Node == host {
			return e.Time
		}
	}
	return time.Time{}
}

// NotBooted returns the Spare that remains on the primary after the guest has failed to boot there. It returns nil
// unless the boot was from a replica with all acknowledged writes.
func (p Protection) NotBooted(why string) *Spare {
	switch r := p.Recovery(); {
	case r == RecoveryBootReplica:
		return &Spare{Node: p.Primary, Of: p.Since, NotBooted: why}
	case r == RecoveryBootStaleReplica && !p.Spare.stale():
		return &Spare{Node: p.Primary, Of: p.Spare.Of, NotBooted: why}
	}
	return nil
}
