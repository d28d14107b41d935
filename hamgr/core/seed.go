package core

import (
	"fmt"
	"time"
)

// Before a drain or a move gives up a guest's replica, the backup host copies the replica's disks to the host that will
// hold the next one. That copy is a seed. The guest stays protected meanwhile, and afterwards needs only its memory and
// its latest writes copied. A seed is never booted, and no failover depends on it.

// SeedState describes the seed of a protected guest. It is zero if there is none.
type SeedState struct {
	Host    string `json:"host"`
	Ready   bool   `json:"ready,omitempty"`   // the seed is complete, and keeps up with the commits
	Problem string `json:"problem,omitempty"` // why it makes no progress; the backup host keeps trying
	// FailingSince is when the first of the current series of problems was reported.
	FailingSince time.Time `json:"failing_since,omitzero"`
}

// seedPatience is how long a seed may fail before a drain tries another host, and before a move is cancelled.
const seedPatience = 5 * time.Minute

// Failure describes the seed's problem in a clause about the guest. It is empty if there is none.
func (s SeedState) Failure() string {
	if s.Problem == "" {
		return ""
	}
	return fmt.Sprintf("its disks cannot be seeded on %s: %s", s.Host, s.Problem)
}

// Seedable reports whether the guest has disks that can be seeded. Overlays on shared storage are small, and are not.
func (p Protection) Seedable() bool { return p.Disks && (p.Shared == "" || p.CopyShared) }

// CanSeed reports whether planned work begins with a seed of the guest.
func (s State) CanSeed(p Protection) bool {
	_, unreadable := s.FailedStorage(p, p.Backup) // A seed is a copy of the replica.
	hurried := s.Nodes[p.Primary].hurries() || s.Nodes[p.Backup].hurries()
	return p.Seedable() && !hurried && !unreadable && s.Knows(Seed)
}

// startSeed applies Seed. With Command.Planned, the guest moves to the seed's host afterwards.
func startSeed(s State, p *Protection, c Command) (Event, error) {
	if err := checkBackup(s, *p, c.Backup); err != nil {
		return Event{}, err
	}
	if c.Backup == p.Backup || p.Moving {
		return Event{}, fmt.Errorf("%w: %q is moving, or already has its replica on %s", ErrWrongPhase, p.Domain, c.Backup)
	}
	if p.Seed.Host != c.Backup {
		p.dropSeed()
		p.Seed.Host = c.Backup
	}
	if c.Planned {
		p.Destination = c.Backup
	}
	return Event{Node: p.Backup, Target: c.Backup}, nil
}

// noteSeed applies the other commands about a seed. It ignores those about an earlier seed on another host.
func noteSeed(_ *State, p *Protection, c Command) (Event, bool, error) {
	was := p.Seed
	if was.Host == "" || was.Host != c.Backup {
		return Event{}, false, nil
	}
	switch c.Kind {
	case SeedCancelled:
		p.dropSeed()
	case SeedFailed:
		p.Seed.Ready, p.Seed.Problem = false, c.Cause
		if was.Problem == "" {
			p.Seed.FailingSince = c.Time
		}
	default:
		p.Seed = SeedState{Host: was.Host, Ready: c.Kind == Seeded}
	}
	return Event{Node: p.Backup, Target: was.Host}, p.Seed != was, nil
}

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

// movesToSeed reports whether a move waits for the seed.
func (p Protection) movesToSeed() bool { return p.Seed.Host != "" && p.Seed.Host == p.Destination }

// dropSeed forgets the seed, and cancels a move that waits for it.
func (p *Protection) dropSeed() {
	if p.movesToSeed() {
		p.Destination = ""
	}
	p.Seed = SeedState{}
}

// switchToSeed is for a guest that has just given up its replica. It makes a ready seed the resync source.
func (p *Protection) switchToSeed() {
	if p.Seed.Ready {
		p.Keeper, p.FromSeed = p.Seed.Host, true
	} else {
		p.dropSeed()
	}
}

// hurries reports whether a host's guests must not wait for a seed.
func (n Node) hurries() bool { return n.urgent() || n.NoSeed }

// seedFirst starts, replaces and cancels the seed of a protected guest. If it returns false, the guest has no seed to
// wait for, and a drain continues.
func (d *decider) seedFirst(p Protection) (next decision, decided bool) {
	primary, backup := d.host(p.Primary), d.host(p.Backup)
	drained := primary.Drained || backup.Drained
	if !drained && p.Seed.Host == "" {
		return decision{}, false
	}
	if !d.state.Knows(Seed) { // A node was downgraded. Giving the replica up is the only way to end a seed then.
		return propose(p, Command{Kind: GoSolo, Cause: "a node is too old for its seed"}), p.Seed.Host != ""
	}
	urgent := !d.state.CanSeed(p) || p.soloOrdered(d.view.Now)
	if p.Seed.Host != "" {
		if cause := d.seedMustGo(p, drained, urgent); cause != "" {
			return propose(p, Command{Kind: SeedCancelled, Backup: p.Seed.Host, Cause: cause}), true
		}
	}
	switch {
	case urgent:
		return decision{}, false
	case p.Seed.Host == "":
		return d.chooseSeedHost(p)
	case p.Seed.Ready && p.movesToSeed() && p.Suspended: // QEMU copies only a guest that runs.
		return wait("it stays protected, and moves to %s when it resumes", p.Seed.Host), true
	case p.Seed.Ready && p.movesToSeed():
		cause := "its disks are seeded on " + p.Seed.Host
		return propose(p, Command{Kind: MoveTo, Backup: p.Seed.Host, Cause: cause, Consent: p.Move.consent()}), true
	case p.Seed.Ready && d.view.alive(p.Seed.Host):
		return decision{}, false
	case p.Seed.failsTooLong(d.view.Now):
		if next, _ := d.chooseSeedHost(p); next.Kind != "" {
			return next, true
		}
	}
	if p.Seed.Problem != "" {
		return wait("it stays protected, but %s; hamgr keeps trying", p.Seed.Failure()), true
	}
	return wait("%s is seeding its disks on %s; it stays protected meanwhile", p.Backup, p.Seed.Host), true
}

func (s SeedState) failsTooLong(now time.Time) bool {
	return s.Problem != "" && !within(seedPatience, s.FailingSince, now)
}

// seedMustGo returns why a guest's seed is cancelled, or "". A host that is only down keeps its seed, to resume it.
func (d *decider) seedMustGo(p Protection, drained, urgent bool) (cause string) {
	host, moves := d.host(p.Seed.Host), p.movesToSeed()
	switch {
	case host.Name == "" || host.Drained:
		return p.Seed.Host + " is drained or was removed"
	case !drained && !moves:
		return "it is no longer needed"
	case !moves:
	case urgent:
		return "the guest cannot wait for it"
	case p.Seed.failsTooLong(d.view.Now):
		return p.Seed.Problem
	case p.Seed.Ready && d.placement.whyNot(p, p.Seed.Host) != "":
		return p.Seed.Host + " " + d.placement.whyNot(p, p.Seed.Host)
	}
	return ""
}

// chooseSeedHost is seedFirst for a drain that needs a host for its seed. Without one, the drain does not wait.
func (d *decider) chooseSeedHost(p Protection) (next decision, decided bool) {
	asked := len(d.placement.questions)
	tried := []string{p.Backup, p.Seed.Host}
	for _, e := range d.state.Events { // A seed that fails everywhere must not go from host to host for ever.
		if p.Seed.Host != "" && e.Kind == SeedFailed && e.Domain == p.Domain && e.Generation == p.Generation {
			tried = append(tried, e.Target)
		}
	}
	host, found := d.placement.best(p, tried...)
	if !found {
		return wait("looking for a host for its next replica"), len(d.placement.questions) > asked
	}
	d.placement.reserve(p, host)
	drained := p.Primary
	if d.host(p.Backup).Drained {
		drained = p.Backup
	}
	return propose(p, Command{Kind: Seed, Backup: host, Cause: drained + " is drained"}), true
}
