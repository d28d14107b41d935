package core

import (
	"fmt"
	"slices"
)

// A failover is provisional until its new primary has flushed the replica and confirmed that. The guest does not run
// there before the confirmation is in the log, so the previous primary still has everything that a client has seen.
// The managers can therefore take a provisional failover back without hearing from the new primary: of that command and
// the confirmation, only the first takes effect. Timers decide when they do so, but never whether it is safe.

// FailsOverProvisionally reports whether the guest's next failover can be taken back. Older hosts and network functions
// do not wait for a confirmation.
func (s State) FailsOverProvisionally(p Protection) bool {
	return !p.Function && s.Knows(FailoverConfirmed)
}

// confirmFailover applies FailoverConfirmed.
func confirmFailover(_ *State, p *Protection, _ Command) (Event, bool, error) {
	p.Provisional = false
	return Event{}, false, nil
}

// checkRevocable refuses a GiveBack that relies on a provisional failover, once that is final.
func (p Protection) checkRevocable(c Command) error {
	if c.Provisional && !p.Provisional {
		return fmt.Errorf("%w: the failover of %q to %s is final", ErrUnfenced, p.Domain, p.Primary)
	}
	return nil
}

// makeFailoversFinal is called when an older node registers, which could run a guest without a confirmation.
func (s *State) makeFailoversFinal() {
	for name, p := range s.Protections {
		if p.Provisional {
			p.Provisional = false
			s.Protections = with(s.Protections, name, p)
		}
	}
}

// takesBack reports whether a guest whose new primary is dead returns to its previous one. It waits for as long as any
// lost guest does, because the dead host may only be busy, and may have the only copy of the guest's memory.
func (d *decider) takesBack(p Protection) bool {
	if !p.Provisional || d.host(p.Former).dead || !d.view.alive(p.Former) {
		return false
	}
	lostDisks := func(r PartRecord) bool {
		return r.harm() == withoutDisk && slices.Contains(r.Disrupted, p.Domain)
	}
	if slices.ContainsFunc(d.state.Parts[p.Former], lostDisks) {
		return false
	}
	return max(d.view.sinceHeartbeat(p.Primary), d.view.HostSilence(p.Primary)) >= LostAfter
}

// mayHaveNewerDisks reports whether a guest may have run on its dead primary since it left the former one.
func (d *decider) mayHaveNewerDisks(p Protection) bool {
	if _, gaveBack := p.Refused[p.Former]; !p.Disks || gaveBack { // Then the former one has the newer disks.
		return false
	}
	if d.state.FailsOverProvisionally(p) {
		return !p.Provisional
	}
	return !within(LostAfter, p.Since, d.view.Now) // Older hosts confirm nothing, so this is a guess.
}
