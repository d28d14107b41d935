package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A forecast runs Decide and Apply on a copy of the state, as if a host had died.

// Death is what would happen to the guest if a node lost its power now.
type Death struct {
	Node    string `json:"node"`
	Outcome string `json:"outcome"`
	Backup  string `json:"backup,omitempty"` // the node that would get a new replica
	// Survives says that the guest would go on to serve, with all that anybody was told.
	Survives bool `json:"survives"`
}

// HostDeath is what would become of guests if a node lost its power now.
type HostDeath struct {
	Node   string       `json:"node"`
	Guests []GuestDeath `json:"guests"`
}

// GuestDeath is Death of one guest, in a list of many.
type GuestDeath struct {
	Domain   string `json:"domain"`
	Outcome  string `json:"outcome"`
	Backup   string `json:"backup,omitempty"`
	Survives bool   `json:"survives"`
}

// without is v as it will be seen once node has been dead for long enough.
func (v View) without(node string) View {
	out := v
	out.forecast = true
	out.Dead = func(n string) (bool, string) {
		if n == node {
			return true, node + " is down"
		}
		return v.Dead(n)
	}
	out.HostSilence = func(n string) time.Duration {
		if n == node {
			return LostAfter
		}
		return v.HostSilence(n)
	}
	out.Unfit = func(p Protection, n string) (string, bool) { // who was not asked is hoped to fit
		why, _ := v.unfit(p, n)
		return why, true
	}
	out.LeaseExpired = func(n string) bool { return n == node || v.leaseExpired(n) }
	out.Alive = slices.DeleteFunc(slices.Clone(v.Alive), func(n string) bool { return n == node })
	return out
}

// future is what the leader's decisions make of the state after a death.
type future struct {
	node      string // that has died
	before    State
	after     State
	groups    groups          // after it
	anew      map[string]bool // guests that were restarted without their memory
	undecided string          // why nothing can be decided
}

// ifDead plays the leader's decisions after a death, round by round. All guests count for each: their replicas take the same memory.
func ifDead(s State, v View, node string) future {
	f := future{node: node, before: s, anew: map[string]bool{}}
	v = v.without(node)
	f.undecided = undecided(s, v, node)
	s.Protections = maps.Clone(s.Protections)
	for round, done := 0, false; round < 4 && !done && f.undecided == ""; round++ {
		done = true
		for _, c := range Decide(s, v) {
			if c.Domain == "" || c.Kind == Ask || c.Kind.onlyReports() || !applyHere(&s, c) {
				continue
			}
			done, f.anew[c.Domain] = false, f.anew[c.Domain] || c.Kind == Restart
			if p := s.Protections[c.Domain]; p.Phase == Recovering {
				applyHere(&s, Command{Kind: Restored, Domain: c.Domain, Generation: p.Generation})
			}
		}
	}
	f.after, f.groups = s, groupsOf(s, v.Now)
	return f
}

// applyHere is Apply for a state that nobody else reads: a copy of all guests for each command would take seconds where there are hundreds.
func applyHere(s *State, c Command) bool {
	p, known := s.Protections[c.Domain]
	if !known || commands[c.Kind].step.change == nil {
		return Apply(s, s.Index+1, c) == nil
	}
	one := *s
	one.Protections, one.Events = map[string]Protection{c.Domain: p}, nil
	if Apply(&one, s.Index+1, c) != nil {
		return false
	}
	s.Index, s.Protections[c.Domain] = one.Index, one.Protections[c.Domain]
	return true
}

// of is what becomes of one guest.
func (f future) of(domain string) Death {
	before, after := f.before.Protections[domain], f.after.Protections[domain]
	if before.Phase == Off {
		return before.whileOff(f.node)
	}
	d := Death{Node: f.node}
	if f.undecided != "" {
		d.Outcome = "no failover is possible: " + f.undecided + standstill(before, f.node)
		d.Survives = standstill(before, f.node) == runsOn
		return d
	}
	d.Outcome = outcome(before, after, f.node)
	if other := f.groups.other(after, after.Primary, ""); other != "" && after.Phase != Lost && after.Primary != f.node {
		d.Outcome += fmt.Sprintf("; %s of its anti-affinity group runs there too", other)
	}
	d.Survives = before.Phase != Lost && after.Phase != Lost && (f.node != before.Primary || after.Primary != before.Primary)
	if f.anew[domain] && before.Phase != Lost {
		d.Outcome = fmt.Sprintf("its memory is lost; restarted on %s%s", after.Primary, again(after))
		d.Survives = false
	}
	if after.Backup != before.Backup {
		d.Backup = after.Backup
	}
	return d
}

// IfHostsDie says for each node what would become of the guests that run or have a replica there, if it died now. Where nothing could be
// decided then, that is said of all guests.
func IfHostsDie(s State, v View) []HostDeath {
	list := make([]HostDeath, 0, len(s.Nodes))
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		f, host := ifDead(s, v, n), HostDeath{Node: n, Guests: []GuestDeath{}}
		for _, domain := range slices.Sorted(maps.Keys(s.Protections)) {
			if p := s.Protections[domain]; p.Primary == n || p.Backup == n || f.undecided != "" && p.Phase != Off {
				d := f.of(domain)
				host.Guests = append(host.Guests, GuestDeath{Domain: domain, Outcome: d.Outcome, Backup: d.Backup, Survives: d.Survives})
			}
		}
		list = append(list, host)
	}
	return list
}

// undecided says why nothing could be decided once node is dead: too few managers are alive, or the one that decides hears no other host.
func undecided(s State, v View, node string) string {
	alive := 0
	for _, m := range s.Voters() {
		if slices.Contains(v.Alive, m) {
			alive++
		}
	}
	if len(s.Managers) > 0 && alive < Majority(len(s.Managers)) {
		return fmt.Sprintf("%d of %d managers would be alive (quorum %d)", alive, len(s.Managers), Majority(len(s.Managers)))
	}
	hears := v.Self == "" || !v.Isolated && slices.ContainsFunc(slices.Collect(maps.Keys(s.Nodes)), func(n string) bool { return n != v.Self && v.HostSilence(n) == 0 })
	if hears || v.Self == node {
		return ""
	}
	return v.Self + " would receive no heartbeats, and would consider itself isolated"
}

// standstill is what becomes of a guest while nothing can be decided. Its output needs commits, or a lease, or neither.
func standstill(p Protection, node string) string {
	buffered := p.Phase == Protected && p.buffersOutput()
	gated := p.OnLoss == OnLossRestart || p.Mode == Checkpoint && p.Phase != Solo
	leased := gated && !buffered && !p.Function
	switch {
	case p.Phase == Lost:
		return ""
	case node == p.Primary:
		return "; the guest stays down"
	case leased || buffered && node == p.Backup:
		return "; the guest keeps running, but is unreachable"
	}
	return runsOn
}

const runsOn = "; the guest keeps running"

func again(after Protection) string {
	if after.Backup == "" {
		return "; no other host could take a new replica"
	}
	return fmt.Sprintf("; then protected again on %s", after.Backup)
}

func outcome(before, after Protection, node string) string {
	again := again(after)
	switch {
	case before.Phase == Lost:
		return "it is already lost"
	case after.SpareAdvice() != "":
		return fmt.Sprintf("waits for %s; hamgr start could boot it on %s from its disks as of %s", after.Primary, after.Spare.Node, moment(after.Spare.Of)) + but(after.Spare.Warning())
	case after.Phase == Lost:
		return fmt.Sprintf("lost: %s has its only copy", before.Primary)
	case after.Primary != before.Primary && before.Mode == Checkpoint:
		return fmt.Sprintf("continues on %s from its last checkpoint; changes that clients saw after it may be rolled back%s", after.Primary, again)
	case after.Primary != before.Primary && before.Mode == ModeRestart:
		return fmt.Sprintf("reboots on %s from its disks, with all acknowledged writes%s", after.Primary, again)
	case after.Primary != before.Primary:
		return fmt.Sprintf("continues on %s with no data loss%s", after.Primary, again)
	case node == before.Primary:
		return "no failover is possible: its other host is also down"
	case node == before.Backup:
		return fmt.Sprintf("keeps running on %s without a replica%s", after.Primary, again)
	}
	return "not affected"
}
