package core

import (
	"fmt"
	"maps"
	"slices"
)

// A forecast predicts the effect of a node's failure, by running Decide and Apply on a copy of the state.

// Death describes what would happen to a guest if a node lost power now.
type Death struct {
	Node    string `json:"node"`
	Outcome string `json:"outcome"`
	Backup  string `json:"backup,omitempty"` // the node that would get a new replica
	// Survives means that the guest would keep serving, and would lose nothing that it has acknowledged.
	Survives bool `json:"survives"`
	// Unaffected means that nothing would change for the guest.
	Unaffected bool `json:"unaffected"`

	brief string // see GuestDeath
}

// HostDeath describes what would happen to all affected guests if a node lost power now.
type HostDeath struct {
	Node   string       `json:"node"`
	Guests []GuestDeath `json:"guests"`
}

// GuestDeath is one guest's entry in a HostDeath. Its fields are those of Death.
type GuestDeath struct {
	Domain   string `json:"domain"`
	Outcome  string `json:"outcome"`
	Backup   string `json:"backup,omitempty"`
	Survives bool   `json:"survives"`
	// Brief is the start of Outcome, which many guests share. It is set if the guest survives and gets a new replica.
	Brief string `json:"brief,omitempty"`
}

// forecast is the result of simulating the leader's decisions after a node's failure.
type forecast struct {
	node      string // the failed node
	view      View   // after the failure; it may be empty if only the failed node's own guests are described
	before    State
	after     State
	groups    groups          // the anti-affinity groups in after
	rebooted  map[string]bool // the guests that were restarted and lost their memory
	undecided string          // why the cluster could not decide anything; empty if it could
}

// maxForecastRounds limits the rounds of decisions that a forecast simulates.
const maxForecastRounds = 4

// forecastFailure simulates a few rounds of decisions after node has failed, and assumes that every restore succeeds.
// It includes all guests that need a decision, because their new replicas compete for the same memory. The result
// describes only those guests, unless nothing can be decided.
func (a *Agenda) forecastFailure(v View, node string) forecast {
	v = v.without(node)
	s, v := a.excerpt(a.concerned(v), v)
	return simulateFailure(a.state, s, v, node)
}

// forecastFor returns the effect of a node's failure on one guest. It simulates nothing for a quiet guest elsewhere.
func (a *Agenda) forecastFor(p Protection, v View, node string) Death {
	after := v.without(node)
	if a.concerned(after)[p.Domain] {
		return a.forecastFailure(v, node).forGuest(p.Domain)
	}
	f := unchangedBy(a.state, node)
	f.view, f.groups, f.undecided = after, groups{}, whyNoDecisions(a.state, after, node)
	f.groups.addAll(a.state, a.members[p.AntiAffinity], v.Now)
	return f.forGuest(p.Domain)
}

// unchangedBy returns the forecast for guests about which nothing is decided after the failure of node.
func unchangedBy(s State, node string) forecast { return forecast{node: node, before: s, after: s} }

// simulateFailure runs the rounds of a forecast on s, whose Protections it changes. In v, node is already down.
func simulateFailure(before, s State, v View, node string) forecast {
	f := forecast{node: node, view: v, before: before, rebooted: map[string]bool{}, undecided: whyNoDecisions(s, v, node)}
	for round, done := 0, false; round < maxForecastRounds && !done && f.undecided == ""; round++ {
		done = true
		for _, c := range Decide(s, v) {
			if c.Domain == "" || c.Kind == Ask || c.Kind.onlyReports() || !applyInPlace(&s, c) {
				continue
			}
			done = false
			f.rebooted[c.Domain] = f.rebooted[c.Domain] || c.Kind == Restart
			if p := s.Protections[c.Domain]; p.Phase == Recovering {
				applyInPlace(&s, Command{Kind: Restored, Domain: c.Domain, Generation: p.Generation})
			}
		}
	}
	f.after, f.groups = s, groupsOf(s, v.Now)
	return f
}

// applyInPlace is like Apply, but modifies s.Protections, which must not be shared. Apply copies that map for every
// command, which would take seconds with hundreds of guests. It reports whether the command succeeded.
func applyInPlace(s *State, c Command) bool {
	p, known := s.Protections[c.Domain]
	if !known {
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

// IfHostsDie forecasts, for each node, what its failure would do to the guests that run or have a replica there. If the
// failure would keep the cluster from deciding anything, the node's entry lists all guests that are not off.
func IfHostsDie(s State, v View) []HostDeath {
	s = s.WithoutRemovedReplicas()
	all, onHost := slices.Sorted(maps.Keys(s.Protections)), map[string][]string{}
	for _, domain := range all {
		p := s.Protections[domain]
		replica := p.replicaHost()
		onHost[p.Primary], onHost[replica] = append(onHost[p.Primary], domain), append(onHost[replica], domain)
	}

	a, list := NewAgenda(s), make([]HostDeath, 0, len(s.Nodes))
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		f, host, guests := a.forecastFailure(v, n), HostDeath{Node: n, Guests: []GuestDeath{}}, onHost[n]
		if f.undecided != "" {
			guests = all
		}
		for _, domain := range guests {
			if p := s.Protections[domain]; p.Primary == n || p.replicaHost() == n || p.Phase != Off {
				d := f.forGuest(domain)
				host.Guests = append(host.Guests, GuestDeath{domain, d.Outcome, d.Backup, d.Survives, d.brief})
			}
		}
		list = append(list, host)
	}
	return list
}

// replicaHost returns the backup host, or the host with the replica of a guest that is off. It is empty if there is none.
func (p Protection) replicaHost() string {
	if p.Phase == Off && p.Spare.Node != p.Primary {
		return p.Spare.Node
	}
	return p.Backup
}

// whyNoDecisions says why the cluster could not decide anything in the view v, in which node is down. Either the quorum
// is lost, or the leader would consider itself isolated. The result is empty if decisions are possible.
func whyNoDecisions(s State, v View, node string) string {
	alive := 0
	for _, m := range s.Voters() {
		if slices.Contains(v.Alive, m) && s.StoresLog(m) {
			alive++
		}
	}
	if len(s.Managers) > 0 && alive < Majority(len(s.Managers)) {
		return fmt.Sprintf("%d of %d managers would be alive (quorum %d)",
			alive, len(s.Managers), Majority(len(s.Managers)))
	}
	reachable := func(n string) bool { return n != v.Self && v.HostSilence(n) == 0 }
	connected := v.Self == "" || !v.Isolated && slices.ContainsFunc(slices.Collect(maps.Keys(s.Nodes)), reachable)
	if connected || v.Self == node {
		return ""
	}
	return v.Self + " would receive no heartbeats, and would consider itself isolated"
}
