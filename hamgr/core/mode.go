package core

import "fmt"

// Buffer and checkpoint mode both replicate memory, so a guest can switch between them during a session.
// Restart mode replicates only the disks.

// Copies returns the word for what the initial sync copies in this mode, for messages.
func (m Mode) Copies() string {
	if m == ModeRestart {
		return "disks"
	}
	return "memory"
}

// replicaID returns an ID that changes when the node loses its replicas. A replica in memory is lost when the daemon
// exits. In restart mode, the replica is in files, which outlive the daemon but may be incomplete after a reboot.
func (n Node) replicaID(m Mode) string {
	if m == ModeRestart && n.Boot != "" {
		return n.Boot
	}
	return n.RunID
}

func noDisks(domain string) error {
	return fmt.Errorf("%w: %q has no disk to boot from on another host", ErrBadCommand, domain)
}

// changeReplica switches to or from restart mode. That needs a new replica, which starts from the old replica's disks.
func (p *Protection) changeReplica(s State, c Command) error {
	switch {
	case c.Mode == ModeRestart && !p.Disks:
		return noDisks(p.Domain)
	case c.Kind != WantMode:
		return p.errOtherMode(c.Mode)
	case p.Phase == Recovering || p.Phase == Lost:
		return fmt.Errorf("%w: %q is %s; change its mode when it is running again", ErrWrongPhase, p.Domain, p.Phase)
	case p.Phase != Solo && p.Phase != Off:
		_, _ = goSolo(s, p, Command{Time: c.Time}) // records no refusal, and cannot fail
		p.Generation++
		p.Phase, p.Since, p.Reason = Solo, c.Time, "it gets a replica of another kind"
		p.clearForeign()
	}
	p.Mode, p.WantedMode = c.Mode, ""
	if p.Phase != Off {
		p.Spare = Spare{}
	}
	return nil
}

func (p *Protection) errOtherMode(m Mode) error {
	return fmt.Errorf("%w: %q is changing to mode %q, not to %q", ErrStaleGeneration, p.Domain, p.WantedMode, m)
}

func checkMode(m Mode) error {
	if m != Buffer && m != Checkpoint && m != ModeRestart {
		return fmt.Errorf("%w: unknown mode %q; use %q, %q or %q", ErrBadCommand, m, Buffer, Checkpoint, ModeRestart)
	}
	return nil
}

// changeMode applies WantMode and SetMode. While the guest is being replicated, a requested mode takes effect only when
// the primary confirms it. Otherwise it takes effect immediately.
func changeMode(s *State, p *Protection, c Command) (Event, bool, error) {
	err := checkMode(c.Mode)
	switch {
	case err != nil:
	case c.Mode != p.Mode && (c.Mode == ModeRestart || p.Mode == ModeRestart):
		err = p.changeReplica(*s, c)
	case c.Kind == WantMode && (p.Phase == Syncing || p.Phase == Protected) && c.Mode != p.Mode:
		p.WantedMode = c.Mode
	case c.Kind == SetMode && c.Mode != p.WantedMode:
		err = p.errOtherMode(c.Mode)
	default:
		p.Mode, p.WantedMode = c.Mode, ""
	}
	return Event{Node: p.Primary, Target: string(c.Mode)}, true, err
}
