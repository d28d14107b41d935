package core

import "fmt"

// Copies names what the first copy of a replica consists of, for messages.
func (m Mode) Copies() string {
	if m == ModeRestart {
		return "disks"
	}
	return "memory"
}

// replicaID returns an ID that changes when the node loses its replicas. A replica in memory ends with hamgr's process. In mode restart
// it is in files, which outlive the process but may be incomplete after a boot of the host.
func (n Node) replicaID(m Mode) string {
	if m == ModeRestart && n.Boot != "" {
		return n.Boot
	}
	return n.RunID
}

func noDisks(domain string) error {
	return fmt.Errorf("%w: %q has no disk to boot from on another host", ErrBadCommand, domain)
}

// changeReplica switches to or from mode restart. That needs a new replica, which begins with the disks of the old one.
func (p *Protection) changeReplica(s State, c Command) error {
	switch {
	case c.Mode == ModeRestart && !p.Disks:
		return noDisks(p.Domain)
	case c.Kind != WantMode:
		return fmt.Errorf("%w: %q is changing to mode %q, not to %q", ErrStaleGeneration, p.Domain, p.WantedMode, c.Mode)
	case p.Phase == Recovering || p.Phase == Lost:
		return fmt.Errorf("%w: %q is %s; change its mode when it is running again", ErrWrongPhase, p.Domain, p.Phase)
	case p.Phase != Solo && p.Phase != Off:
		_, _ = goSolo(s, p, Command{Time: c.Time}) // blames nobody, and does not fail
		p.Generation++
		p.Phase, p.Since, p.Reason = Solo, c.Time, "it gets a replica of another kind"
		p.clearForeign()
	}
	if p.Mode, p.WantedMode = c.Mode, ""; p.Phase != Off {
		p.Spare = Spare{}
	}
	return nil
}

func checkMode(m Mode) error {
	if m != Buffer && m != Checkpoint && m != ModeRestart {
		return fmt.Errorf("%w: unknown mode %q; use %q, %q or %q", ErrBadCommand, m, Buffer, Checkpoint, ModeRestart)
	}
	return nil
}

// changeMode asks for a mode, or puts it in force. Where nothing is to be changed by the
// primary, outside of a session, it is in force at once.
func changeMode(s *State, p *Protection, c Command) (Event, bool, error) {
	err := checkMode(c.Mode)
	switch {
	case err != nil:
	case c.Mode != p.Mode && (c.Mode == ModeRestart || p.Mode == ModeRestart):
		err = p.changeReplica(*s, c)
	case c.Kind == WantMode && (p.Phase == Syncing || p.Phase == Protected) && c.Mode != p.Mode:
		p.WantedMode = c.Mode
	case c.Kind == SetMode && c.Mode != p.WantedMode:
		err = fmt.Errorf("%w: %q is changing to mode %q, not to %q", ErrStaleGeneration, p.Domain, p.WantedMode, c.Mode)
	default:
		p.Mode, p.WantedMode = c.Mode, ""
	}
	return Event{Node: p.Primary, Target: string(c.Mode)}, true, err
}
