package core

import "fmt"

// A guest whose new host has a stalled disk may run before its replica is flushed. A power cut then leaves two copies:
// an unclean one with some of the newest writes, and an intact one on the previous host without them. Neither is better
// in every respect, so both are kept as diverged copies, and an operator chooses.

// Unflushed describes a former replica from which a guest has run although it was not durable.
type Unflushed struct {
	Host       string `json:"host"`
	Generation uint64 `json:"generation"`         // of the replica
	Previous   string `json:"previous"`           // the host with the disks from before the failover
	Accepted   bool   `json:"accepted,omitempty"` // an operator wants the guest to boot from it, even if it is unclean
}

// runsUnflushed applies RunsUnflushed, which also makes the failover final.
func runsUnflushed(_ *State, p *Protection, c Command) (Event, bool, error) {
	if c.Backup == "" || c.Backup == p.Primary {
		return Event{}, false, fmt.Errorf("%w: %s of %q lacks the previous host", ErrBadCommand, c.Kind, c.Domain)
	}
	p.Provisional = false
	known := p.HasUnflushedDisks()
	if !known {
		p.Unflushed = Unflushed{Host: p.Primary, Generation: c.DisksSince, Previous: c.Backup}
	}
	return Event{Node: p.Primary}, !known, nil
}

// flushed applies Flushed.
func flushed(_ *State, p *Protection, _ Command) (Event, bool, error) {
	if !p.HasUnflushedDisks() {
		return Event{}, false, nil
	}
	p.Unflushed = Unflushed{}
	return Event{Node: p.Primary}, true, nil
}

// HasUnflushedDisks reports whether the guest's disks on its primary may not survive a power cut, or have not.
func (p Protection) HasUnflushedDisks() bool {
	return p.Unflushed.Host != "" && p.Unflushed.Host == p.Primary
}

// acceptUnflushed records that an operator has chosen the disks on a host.
func (p *Protection) acceptUnflushed(host string) {
	p.Unflushed.Accepted = p.Unflushed.Host == host
}

// awaitsChoiceOfDisks reports whether the guest must not boot until an operator has chosen a copy.
func (p Protection) awaitsChoiceOfDisks() bool {
	return p.HasUnflushedDisks() && !p.Unflushed.Accepted && len(p.Diverged) > 0
}

// ReportUnclean returns the command with which a primary asks an operator to choose, after its unflushed disks have
// lost writes. It is not due while another host may still continue the guest.
func (p Protection) ReportUnclean() (c Command, due bool) {
	due = p.Former == "" && p.Phase != Protected && !p.awaitsChoiceOfDisks()
	p.Diverged = withHost(p.Diverged, p.Unflushed.Previous)
	return Command{
		Kind: Diverged, Domain: p.Domain, Generation: p.Generation, Node: &Node{Name: p.Unflushed.Previous},
		DisksSince: p.Unflushed.Generation, Cause: p.Divergence(),
	}, due
}
