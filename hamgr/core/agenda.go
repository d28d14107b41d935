package core

import (
	"cmp"
	"maps"
)

// Nearly all guests of a large cluster are quiet: they are protected or off, and no rule has anything to say about them
// for as long as their hosts are heard, however much time passes. They matter to the others only as replicas that a host
// already has. The leader's rounds and the forecasts therefore run the ordinary rules on an excerpt of the state.

// Agenda is a state that has been prepared for many decisions. It is read-only, and safe for concurrent use.
type Agenda struct {
	state    State
	active   []string            // the guests that are in every excerpt
	quiet    map[string][]string // the other guests, by primary and by the host of their replica
	members  map[string][]string // the guests of each anti-affinity group
	replicas map[string]int      // of all guests, by backup host
}

// NewAgenda examines every guest of s once.
func NewAgenda(s State) *Agenda {
	a := &Agenda{state: s, quiet: map[string][]string{}, members: map[string][]string{}, replicas: map[string]int{}}
	allHeard := View{Dead: func(string) (bool, string) { return false, "" }}
	d := &decider{state: s, view: allHeard, nodes: map[string]*host{}}
	for name, p := range s.Protections {
		a.replicas[p.Backup]++
		if p.AntiAffinity != "" {
			a.members[p.AntiAffinity] = append(a.members[p.AntiAffinity], name)
		}
		if !d.isQuiet(&p) {
			a.active = append(a.active, name)
			continue
		}
		a.quiet[p.Primary] = append(a.quiet[p.Primary], name)
		if host := cmp.Or(p.Backup, p.Spare.Node); host != "" {
			a.quiet[host] = append(a.quiet[host], name)
		}
	}
	for _, p := range failbackQueues(s) {
		a.active = append(a.active, p.Domain)
	}
	for _, g := range s.ScaleGroups {
		for _, m := range g.Members {
			a.active = append(a.active, m.Domain)
		}
	}
	return a
}

// isQuiet reports whether a guest needs no decision in any view in which its hosts are neither dead nor missed. A new
// rule of afterFailure or needsMaintenance that depends on the time, or on another part of the view, needs a line here.
func (d *decider) isQuiet(p *Protection) bool {
	steady := p.Phase == Protected || p.Phase == Off
	timed := p.Provisional || !p.Alone.IsZero()
	restarting := d.host(p.Primary).Restarting || d.host(p.Backup).Restarting
	if !steady || timed || restarting || p.Rescue {
		return false
	}
	next := d.afterFailure(p)
	return next.Kind == "" && next.why == nil && !d.needsMaintenance(p)
}

// Decide returns the same as DecideRound. Its cost depends on the number of hosts, and of guests that are not quiet.
func (a *Agenda) Decide(v View) ([]Command, map[string]Delay) {
	return DecideRound(a.excerpt(a.concerned(v), v))
}

// concerned returns the guests for which a decision is possible in a view, and those on which such a decision depends.
func (a *Agenda) concerned(v View) map[string]bool {
	guests, groups := map[string]bool{}, map[string]bool{}
	var add func(names []string)
	add = func(names []string) {
		for _, name := range names {
			p, known := a.state.Protections[name]
			if !known || guests[name] {
				continue
			}
			guests[name] = true
			add(p.After)
			if !groups[p.AntiAffinity] {
				groups[p.AntiAffinity] = true
				add(a.members[p.AntiAffinity])
			}
		}
	}

	add(a.active)
	for host, quiet := range a.quiet {
		if dead, _ := v.Dead(host); dead || v.Missed != nil && v.Missed(host) {
			add(quiet)
		}
	}
	return guests
}

// excerpt returns the state with only some guests, in a map of their own, and a view that counts the others' replicas.
func (a *Agenda) excerpt(guests map[string]bool, v View) (State, View) {
	s := a.state
	s.Protections, v.otherReplicas = make(map[string]Protection, len(guests)), maps.Clone(a.replicas)
	for name := range guests {
		p := a.state.Protections[name]
		s.Protections[name] = p
		v.otherReplicas[p.Backup]--
	}
	return s, v
}
