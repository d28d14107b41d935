package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A forecast predicts the effect of a node's failure, by running Decide and Apply on a copy of the state.

// Death describes what would happen to a guest if a node lost power now.
type Death struct {
	Node    string `json:"node"`
	Outcome string `json:"outcome"`
	Backup  string `json:"backup,omitempty"` // the node that would get a new replica
	// Survives means that the guest would keep serving, and would lose nothing that it has acknowledged.
	Survives bool `json:"survives"`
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
}

// without returns v as it will be once node has been down for longer than all timeouts.
func (v View) without(node string) View {
	out := v.assumingFit()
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
	out.LeaseExpired = func(n string) bool { return n == node || v.leaseExpired(n) }
	out.Alive = slices.DeleteFunc(slices.Clone(v.Alive), func(n string) bool { return n == node })
	return out
}

// assumingFit returns a view in which a host that was not asked can take every guest.
func (v View) assumingFit() View {
	asked := v
	v.unasked = v.unasked || v.Unfit == nil
	v.Unfit = func(p Protection, n string) (string, bool) {
		why, _ := asked.unfit(p, n)
		return why, true
	}
	return v
}

// forecast is the result of simulating the leader's decisions after a node's failure.
type forecast struct {
	node      string // the failed node
	before    State
	after     State
	groups    groups          // the anti-affinity groups in after
	rebooted  map[string]bool // the guests that were restarted and lost their memory
	undecided string          // why the cluster could not decide anything; empty if it could
}

// forecastFailure simulates a few rounds of decisions after node has failed, and assumes that every restore succeeds.
// It includes all guests, because their new replicas compete for the same memory.
func forecastFailure(s State, v View, node string) forecast {
	f := forecast{node: node, before: s, rebooted: map[string]bool{}}
	v = v.without(node)
	f.undecided = whyNoDecisions(s, v, node)
	s.Protections = maps.Clone(s.Protections)
	for round, done := 0, false; round < 4 && !done && f.undecided == ""; round++ {
		done = true
		for _, c := range Decide(s, v) {
			if c.Domain == "" || c.Kind == Ask || c.Kind.onlyReports() || !applyInPlace(&s, c) {
				continue
			}
			done, f.rebooted[c.Domain] = false, f.rebooted[c.Domain] || c.Kind == Restart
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

func (f forecast) forGuest(domain string) Death {
	before, after := f.before.Protections[domain], f.after.Protections[domain]
	if before.Phase == Off {
		return before.deathWhileOff(f.node)
	}
	d := Death{Node: f.node}
	if f.undecided != "" {
		d.Outcome = "no failover is possible: " + f.undecided + outcomeWithoutDecisions(before, f.node)
		d.Survives = outcomeWithoutDecisions(before, f.node) == keepsRunning
		return d
	}

	d.Outcome = describeOutcome(before, after, f.node)
	stopped := after.Phase == Lost || after.Primary == f.node
	if other := f.groups.other(after, after.Primary, ""); other != "" && !stopped {
		d.Outcome += fmt.Sprintf("; %s of its anti-affinity group runs there too", other)
	}

	lost := before.Phase == Lost || after.Phase == Lost
	d.Survives = !lost && (f.node != before.Primary || after.Primary != before.Primary)
	if f.rebooted[domain] && before.Phase != Lost {
		d.Outcome = fmt.Sprintf("its memory is lost; restarted on %s%s", after.Primary, newReplicaClause(after))
		d.Survives = false
	}
	if fault, failed := f.before.FailedPart(before, after.Primary); failed && after.Primary != before.Primary {
		d.Outcome += "; however, " + fault.Describe(after.Primary)
		d.Survives = d.Survives && fault.harm() == endangered
	}
	if after.Backup != before.Backup {
		d.Backup = after.Backup
	}
	return d
}

// IfHostsDie forecasts, for each node, what its failure would do to the guests that run or have a replica there. If the
// failure would keep the cluster from deciding anything, the node's entry lists all guests that are not off.
func IfHostsDie(s State, v View) []HostDeath {
	list := make([]HostDeath, 0, len(s.Nodes))
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		f, host := forecastFailure(s, v, n), HostDeath{Node: n, Guests: []GuestDeath{}}
		for _, domain := range slices.Sorted(maps.Keys(s.Protections)) {
			p := s.Protections[domain]
			if p.Primary == n || p.Backup == n || f.undecided != "" && p.Phase != Off {
				d := f.forGuest(domain)
				host.Guests = append(host.Guests, GuestDeath{domain, d.Outcome, d.Backup, d.Survives})
			}
		}
		list = append(list, host)
	}
	return list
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

// outcomeWithoutDecisions returns a clause for what happens to a guest if node fails and the cluster cannot decide.
// That depends on whether the guest's output needs commits from the backup host, a lease, or neither.
func outcomeWithoutDecisions(p Protection, node string) string {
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
	return keepsRunning
}

const keepsRunning = "; the guest keeps running"

func newReplicaClause(after Protection) string {
	if after.Backup == "" {
		return "; no other host could take a new replica"
	}
	return fmt.Sprintf("; then protected again on %s", after.Backup)
}

func describeOutcome(before, after Protection, node string) string {
	reprotection := newReplicaClause(after)
	switch {
	case before.Phase == Lost:
		return "it is already lost"
	case after.SpareAdvice() != "":
		return fmt.Sprintf("waits for %s; hamgr start could boot it on %s from its disks as of %s",
			after.Primary, after.Spare.Node, moment(after.Spare.Of)) + but(after.Spare.Warning())
	case after.Phase == Lost:
		return fmt.Sprintf("lost: %s has its only copy", before.Primary)
	case after.Primary != before.Primary && before.Mode == Checkpoint:
		return fmt.Sprintf("continues on %s from its last checkpoint; changes that clients saw after it may be "+
			"rolled back%s", after.Primary, reprotection)
	case after.Primary != before.Primary && before.Mode == ModeRestart:
		return fmt.Sprintf("reboots on %s from its disks, with all acknowledged writes%s", after.Primary, reprotection)
	case after.Primary != before.Primary:
		return fmt.Sprintf("continues on %s with no data loss%s", after.Primary, reprotection)
	case node == before.Primary:
		return "no failover is possible: its other host is also down"
	case node == before.Backup:
		return fmt.Sprintf("keeps running on %s without a replica%s", after.Primary, reprotection)
	}
	return "not affected"
}
