package core

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A plan predicts a drain or a series of moves. Like a forecast, it runs Decide and Apply on a copy of the state. It
// assumes that the hosts carry out every command, and that a host which has not been asked is suitable.

// GuestPlan is what a drain or a move will do to one guest.
type GuestPlan struct {
	Domain string `json:"domain"`
	From   string `json:"from"`
	To     string `json:"to"`               // its destination; From if it only gets another replica
	Backup string `json:"backup,omitempty"` // its backup host afterwards
	// Stays says why the guest or its replica cannot leave now. The guest then keeps its hosts.
	Stays string `json:"stays,omitempty"`
	// NoReplica says why the guest will have no backup host afterwards.
	NoReplica string `json:"no_replica,omitempty"`
	// Copies are the seeds and the syncs, in order.
	Copies []PlannedCopy `json:"copies,omitempty"`

	// The API adds these from the hosts' measurements.
	Reboot         string `json:"reboot,omitempty"`     // why the guest is rebooted instead of migrated
	CopyBytes      uint64 `json:"copy_bytes,omitempty"` // the total of Copies
	ExposedSeconds int    `json:"exposure_s,omitempty"` // the time without a replica, unless NoReplica is set
}

// PlannedCopy is one copy of a guest to another host.
type PlannedCopy struct {
	Host  string `json:"host"`
	Seed  bool   `json:"seed,omitempty"`  // the guest stays protected meanwhile, and its memory is not copied
	Disks bool   `json:"disks,omitempty"` // the host has no copy of the disks to continue from
}

// Planner predicts planned work. Each call continues from the outcome of the earlier ones.
type Planner struct {
	// CopiedInFull names the guests whose disks their previous host cannot reuse after a move.
	CopiedInFull map[string]bool

	state State
	view  View
	free  map[string]uint64 // View.MemoryFree plus the memory of the guests and replicas
	plans map[string]*GuestPlan
}

// NewPlanner returns a planner that starts from s and v, and changes neither.
func NewPlanner(s State, v View) *Planner {
	s.Protections = maps.Clone(s.Protections)
	for name, p := range s.Protections {
		p.Since = time.Time{} // No time passes in a plan, so no guest may wait for that.
		s.Protections[name] = p
	}
	m := &Planner{state: s, view: v.assumingFit(), free: maps.Clone(v.MemoryFree), plans: map[string]*GuestPlan{}}
	for host, bytes := range memoryInUse(s) {
		if _, known := m.free[host]; known {
			m.free[host] += bytes
		}
	}
	return m
}

// Drain predicts a drain for the running guests that the host has, or has a replica of. It uses the host's Name, Leaving
// and NoSeed.
func (m *Planner) Drain(host Node) (plans []GuestPlan) {
	for name, p := range m.state.Protections {
		if p.Phase != Off && p.Phase != Lost && (p.Primary == host.Name || p.Backup == host.Name) {
			m.plans[name] = &GuestPlan{Domain: name, From: p.Primary}
		}
	}
	m.run(Command{Kind: Drain, Node: &host})
	pl := m.placement()
	for _, name := range slices.Sorted(maps.Keys(m.plans)) {
		plan, p := m.outcome(name), m.state.Protections[name]
		if p.Primary == host.Name || p.Backup == host.Name {
			plan.Stays = cmp.Or(pl.whyStays(m.state, p, host.Name), name+": "+next(m.state, m.view, p))
		}
		plans = append(plans, plan)
	}
	return plans
}

// Move predicts the move of a protected guest to a host.
func (m *Planner) Move(guest, to string, noSeed bool) GuestPlan {
	p := m.state.Protections[guest]
	m.plans[guest] = &GuestPlan{Domain: guest, From: p.Primary}
	why := m.whyNotMove(p, to)
	if why == "" {
		m.run(m.state.MoveCommand(p, to, noSeed))
	}
	plan := m.outcome(guest)
	if plan.To != to {
		plan.To, plan.Stays = to, cmp.Or(why, next(m.state, m.view, m.state.Protections[guest]))
	}
	return plan
}

func (m *Planner) whyNotMove(p Protection, to string) string {
	pl, running := m.placement(), p
	running.Mode = Buffer // A guest in restart mode needs its memory on the destination too.
	unfit, _ := m.view.unfit(p, to)
	switch why := pl.whyNot(running, to); {
	case p.Phase != Protected:
		return "it is " + string(p.Phase)
	case m.state.WhyNotMoveTo(p, to) != "":
		return m.state.WhyNotMoveTo(p, to)
	case to == p.Backup && p.Mode != ModeRestart && m.view.alive(to): // The replica becomes the guest.
	case why != "":
		return to + " " + why
	case to != p.Backup && (p.Moving || p.Suspended):
		return "it is moving or suspended"
	case to != p.Backup && unfit != "":
		return to + " cannot take it: " + unfit
	}
	return ""
}

// MoveCommand returns the command that starts the move of a protected guest. If that is a Seed, the leader proposes MoveTo
// once the seed is ready.
func (s State) MoveCommand(p Protection, to string, noSeed bool) Command {
	switch {
	case to == p.Backup:
		return propose(p, Command{Kind: Move}).Command
	case s.CanSeed(p) && !noSeed:
		return propose(p, Command{Kind: Seed, Backup: to, Planned: true}).Command
	}
	return propose(p, Command{Kind: MoveTo, Backup: to}).Command
}

func (m *Planner) outcome(guest string) GuestPlan {
	plan, p := *m.plans[guest], m.state.Protections[guest]
	if plan.To, plan.Backup = p.Primary, p.Backup; p.Phase == Solo {
		plan.NoReplica = next(m.state, m.view, p)
	}
	return plan
}

// placement brings the hosts' free memory up to date.
func (m *Planner) placement() *placement {
	inUse := memoryInUse(m.state)
	m.view.MemoryFree = map[string]uint64{}
	for host, bytes := range m.free {
		m.view.MemoryFree[host] = bytes - min(bytes, inUse[host])
	}
	return newPlacement(m.state, m.view, groupsOf(m.state, m.view.Now))
}

// memoryInUse returns the ordinary memory that guests and complete replicas take on each host.
func memoryInUse(s State) map[string]uint64 {
	inUse := map[string]uint64{}
	for _, p := range s.Protections {
		if p.runs() {
			inUse[p.Primary] += p.OrdinaryMemory()
		}
		if p.Phase == Protected && p.Mode != ModeRestart {
			inUse[p.Backup] += p.OrdinaryMemory()
		}
	}
	return inUse
}

// run applies a request, and then the leader's decisions and the hosts' replies until nothing changes any more.
func (m *Planner) run(request Command) {
	const roundsPerGuest = 8 // The limit only guards against rules that contradict each other.
	m.apply(request)
	for round, done := 0, false; !done && round < roundsPerGuest*(len(m.plans)+1); round++ {
		done = true
		for _, name := range slices.Sorted(maps.Keys(m.state.Protections)) {
			for m.apply(m.reply(m.state.Protections[name])) {
				done = false
			}
		}
		m.placement()
		for _, c := range Decide(m.state, m.view) {
			if _, guest := m.state.Protections[c.Domain]; guest && !c.Kind.onlyReports() && m.apply(c) {
				done = false
			}
		}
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
		c = Command{Kind: FailOver, Planned: true, CannotEmit: true, KeepsDisks: p.Seedable() && !m.CopiedInFull[p.Domain]}
	case p.Seed.copying() && m.view.alive(p.Seed.Host):
		c = Command{Kind: Seeded, Backup: p.Seed.Host}
	}
	return propose(p, c).Command
}

func (m *Planner) apply(c Command) bool {
	p := m.state.Protections[c.Domain]
	if c.Kind == "" || !applyInPlace(&m.state, c) {
		return false
	}
	if plan := m.plans[c.Domain]; plan != nil && (c.Kind == Seed || c.Kind == Assign) {
		disks := p.Disks && (c.Backup != p.Keeper || !p.Seedable())
		plan.Copies = append(plan.Copies, PlannedCopy{Host: c.Backup, Seed: c.Kind == Seed, Disks: disks})
	}
	return true
}
