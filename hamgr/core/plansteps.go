package core

import (
	"maps"
	"slices"
)

// decide returns the leader's decision for one guest that has its turn.
func (m *Planner) decide(p Protection) Command {
	if next := m.leader.afterFailure(&p); next.Kind != "" || !m.leader.needsMaintenance(&p) {
		return next.Command
	}
	return m.leader.maintain(p).Command
}

// maxSteps limits the steps for one guest, and the passes over all. It only guards against contradictory rules.
const maxSteps = 16

// settle runs the leader's decisions and the hosts' replies for all guests, until nothing changes any more. Like the
// leader, it first starts everything that needs no turn.
func (m *Planner) settle() {
	m.settled = true
	guests := slices.Collect(maps.Keys(m.leader.state.Protections))
	for range maxSteps {
		for _, name := range guests {
			m.obey(name)
		}
		m.leader.inTurn(guests)
		if !applyToEach(guests, m.startOutOfTurn) && !applyToEach(guests, m.complete) {
			return
		}
	}
}

// applyToEach calls change for all guests, and reports whether it has changed any.
func applyToEach(guests []string, change func(guest string) bool) (changed bool) {
	for _, name := range guests {
		changed = change(name) || changed
	}
	return changed
}

// startOutOfTurn applies the leader's decision for a guest, unless the guest would have to wait for its turn.
func (m *Planner) startOutOfTurn(guest string) bool {
	v := &m.leader.placement.view
	tested := v.Tested // A test start matters only in the guest's turn, which may choose another host.
	v.Tested = func(Protection, string) bool { return true }
	defer func() { v.Tested = tested }()

	p := m.guest(guest)
	c := m.decide(p)
	takesTurn := slices.Contains([]Kind{Move, MoveTo, GoSolo}, c.Kind) || c.Kind == Seed && c.Planned
	return (!takesTurn || m.leader.state.pressing(p)) && m.apply(c)
}

// complete takes all remaining steps for one guest, and reports whether there were any.
func (m *Planner) complete(guest string) (changed bool) {
	for range maxSteps {
		m.obey(guest)
		if !m.apply(m.decide(m.guest(guest))) {
			break
		}
		changed = true
	}
	return changed
}

// obey lets the hosts do everything that a guest's state asks for.
func (m *Planner) obey(guest string) {
	for done := false; !done; {
		done = !m.apply(m.reply(m.guest(guest)))
	}
}

// reply returns the command with which a host reports that it has done what a guest's state asks for.
func (m *Planner) reply(p Protection) (c Command) {
	switch {
	case p.Phase == Recovering:
		c.Kind = Restored
	case p.Phase == Syncing:
		c.Kind = Synced
	case p.Moving:
		keepsDisks := p.Seedable() && !m.CopiedInFull[p.Domain]
		c = Command{Kind: FailOver, Planned: true, CannotEmit: true, KeepsDisks: keepsDisks}
	case p.Seed.copying() && m.leader.view.alive(p.Seed.Host):
		c = Command{Kind: Seeded, Backup: p.Seed.Host}
	case p.Transfer.Active() && p.Transfer.Move:
		c.Kind = MovedOff
	case p.Transfer.Active():
		c.Kind = CopiedOff
	}
	return propose(p, c).Command
}

// apply applies a command about a guest, and reports whether it has changed anything that matters to a plan.
func (m *Planner) apply(c Command) bool {
	p := m.guest(c.Domain)
	if c.Kind == "" || c.Kind.onlyReports() || !applyInPlace(&m.leader.state, c) {
		return false
	}
	m.recount(p, m.guest(c.Domain))

	if plan := m.plans[c.Domain]; plan != nil && slices.Contains([]Kind{Seed, Assign, CopyOff, MoveOff}, c.Kind) {
		disks := p.Disks && (c.Backup != p.Keeper || !p.Seedable())
		plan.Copies = append(plan.Copies, PlannedCopy{Host: c.Backup, Seed: c.Kind == Seed, Disks: disks})
	}
	return true
}

// recount updates the leader's placement after a guest has changed. Disk space is not returned, because hosts keep
// their copies for a while.
func (m *Planner) recount(was, is Protection) {
	pl := m.leader.placement
	pl.groups.remove(was)
	pl.groups.add(is, pl.view.Now)
	pl.tally(was, -1)
	pl.tally(is, 1)
	pl.tallyDisks(is)

	for _, host := range was.memoryHosts() {
		m.inUse[host] = m.inUse[host].plus(was.memory(), -1)
	}
	for _, host := range is.memoryHosts() {
		m.inUse[host] = m.inUse[host].plus(is.memory(), 1)
	}
	for _, host := range [...]string{was.Primary, was.Backup, is.Primary, is.Backup} {
		if bytes, known := m.free[host]; known {
			pl.view.MemoryFree[host] = bytes - min(bytes, m.inUse[host].ordinary)
		}
	}
}

// memoryHosts returns the hosts on which the guest or its complete replica takes memory.
func (p Protection) memoryHosts() (hosts []string) {
	if p.runs() {
		hosts = append(hosts, p.Primary)
	}
	if p.Phase == Protected && p.Mode != ModeRestart {
		hosts = append(hosts, p.Backup)
	}
	return hosts
}
