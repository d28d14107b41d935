package core

import "fmt"

// cancelMove applies MoveCancelled. A sync to the destination continues, because the guest needs a replica.
func cancelMove(_ *State, p *Protection, _ Command) (Event, bool, error) {
	e := Event{Node: p.Primary, Target: p.Destination}
	if p.Destination == "" {
		return e, false, fmt.Errorf("%w: %q has no move that can still be cancelled", ErrWrongPhase, p.Domain)
	}
	if p.Home == p.Destination {
		p.Home = p.Primary
	}
	if p.movesToSeed() {
		p.dropSeed()
	}
	p.Destination = ""
	return e, true, nil
}

// MoveCommand returns the command that starts the move of a guest. If that is a Seed, the leader proposes MoveTo
// once the seed is ready.
func (s State) MoveCommand(p Protection, to string, noSeed bool) Command {
	switch {
	case p.Phase == Off:
		return propose(p, Command{Kind: MoveOff, Backup: to}).Command
	case to == p.Backup:
		return propose(p, Command{Kind: Move}).Command
	case s.CanSeed(p) && !noSeed:
		return propose(p, Command{Kind: Seed, Backup: to, Planned: true}).Command
	}
	return propose(p, Command{Kind: MoveTo, Backup: to}).Command
}

// MoveIsUrgent reports whether a guest must leave its host without waiting until its replica is flushed.
func (s State) MoveIsUrgent(p Protection) bool {
	return s.Nodes[p.Primary].urgent() || len(s.faultsOn(p, p.Primary)) > 0
}
