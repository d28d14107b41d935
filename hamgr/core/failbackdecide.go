package core

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// The guests that return to one host form a queue, and the leader examines only the first of each. All others stay quiet
// (see Agenda), so a round costs the same however many guests are waiting.

const (
	// failbackPause follows each sync, so that a failback does not start between two moves of hamgr balance.
	failbackPause = 5 * time.Second
	// failbackPatience is how long after Node.FailbackAt a failback may wait for other work, or for its own seed.
	failbackPatience = 7 * 24 * time.Hour
)

// Survey is what the leader asks a host before it starts a failback.
type Survey struct {
	QEMU          string   // the installed version
	ReplicasInUse []string // the guests whose replicas a backup or a rehearsal is reading
}

func (v View) survey(host string) (Survey, bool) {
	if v.Survey == nil {
		return Survey{}, true
	}
	return v.Survey(host)
}

// leaveForShutdown moves a guest off a host that is Leaving. The guest is to return if nothing else has drained the host.
func (d *decider) leaveForShutdown(p Protection) decision {
	next := d.leaveDrained(p, p.Primary+" is shutting down")
	enabled := d.view.ReturnAfter > 0 && d.state.Level() >= failbackLevel
	// A move that an operator has requested is not undone. Apply must not read the images' host, which a node forgets
	// while it runs an older release.
	belongsHere := p.Primary == cmp.Or(p.Prefer, p.homeAfterEvacuation()) || p.Primary == p.ImagesOn() && p.Destination == ""
	next.Displaced = enabled && d.host(p.Primary).onlyShutsDown() && !p.Function && (belongsHere || p.Failback.pending())
	if next.Displaced && !p.Failback.pending() {
		next.Cause += ", and the guest will return afterwards"
	}
	return next
}

// failbackQueues returns the first guest of each host's queue. Cancellations come first, and then the guests in the
// order in which they are likely to be ready, so that none holds up the others.
func failbackQueues(s State) map[string]Protection {
	var queued []string
	occupied := map[[2]string]bool{} // by group and host: a member is there until its own host is back
	for name, p := range s.Protections {
		if !p.Failback.isQueued() {
			continue
		}
		queued = append(queued, name)
		if p.AntiAffinity != "" && s.Nodes[p.Failback.Host].FailbackAt.IsZero() {
			occupied[[2]string{p.AntiAffinity, p.Primary}] = true
		}
	}

	rank := func(p *Protection) int {
		free := !occupied[[2]string{p.AntiAffinity, p.Failback.Host}] && !s.Nodes[p.Primary].Leaving
		return slices.Index([]bool{p.Failback.WhyNot != "", free && p.Phase == Protected, free && p.Phase == Off, true}, true)
	}
	queues := map[string]Protection{}
	for _, name := range queued {
		p := s.Protections[name]
		first, known := queues[p.Failback.Host]
		if !known || cmp.Or(cmp.Compare(rank(&p), rank(&first)), cmp.Compare(p.Domain, first.Domain)) < 0 {
			queues[p.Failback.Host] = p
		}
	}
	return queues
}

// failbacks follows the decisions about single guests. It does nothing for a guest in a round that has such a decision.
func (d *decider) failbacks() {
	if d.view.forecast {
		return
	}
	queues, idle := failbackQueues(d.state), len(d.out) == 0
	var due []Protection
	for _, host := range slices.Sorted(maps.Keys(queues)) {
		switch p, why := queues[host], d.whyNoFailback(queues[host]); {
		case why == "":
			if d.timeFailbacks(host); d.failbacksAreDue(host) {
				due = append(due, p)
			}
		case idle:
			d.record(p.Domain, propose(p, Command{Kind: FailbackSkipped, Cause: why}))
		}
	}
	if len(due) == 0 || !idle || d.plannedWorkRuns() {
		return
	}
	if i := slices.IndexFunc(due, d.isReadyForFailback); i >= 0 {
		d.record(due[i].Domain, d.startFailback(due[i]))
	}
}

// whyNoFailback says why a guest's failback is over, whether it has started or not. Otherwise it returns "".
func (d *decider) whyNoFailback(p Protection) string {
	switch due := d.host(p.Failback.Host).FailbackAt; {
	case p.Failback.WhyNot != "":
		return p.Failback.WhyNot
	case d.view.ReturnAfter == 0:
		return "return_after is off"
	case p.Failback.Host != p.HomeHost() && p.Failback.Host != p.ImagesOn():
		return p.Failback.Host + " no longer has its images"
	case !due.IsZero() && d.view.Now.Sub(due) > failbackPatience:
		return "it could not move for a week"
	}
	return ""
}

// whyNotHealthy says why no guest returns to a host, or returns "".
func (d *decider) whyNotHealthy(name string) string {
	_, failing := d.state.Failing(name, d.view.Now)
	switch h := d.host(name); {
	case h.dead, h.Leaving, h.Restarting, d.view.processGone(name):
		return name + " is down or restarting"
	case failing:
		return "a monitor reports that " + name + " is failing"
	}
	for _, r := range d.state.Parts[name] {
		if r.Health.Faulty() {
			return r.Describe(name)
		}
	}
	return ""
}

// timeFailbacks keeps Node.FailbackAt at View.ReturnAfter after the time when a host last became healthy.
func (d *decider) timeFailbacks(name string) {
	h, why := d.host(name), d.whyNotHealthy(name)
	n, due := &Node{Name: name, RunID: h.RunID}, d.view.Now.Add(d.view.ReturnAfter).UTC()
	switch {
	case why != "" && !h.FailbackAt.IsZero():
		d.out = append(d.out, Command{Kind: FailbackPostponed, Node: n, Cause: why})
	case why != "" || !d.view.alive(name):
	case h.FailbackAt.IsZero(), h.FailbackAt.After(due): // The clock may have been set back, or the setting reduced.
		n.FailbackAt = due
		cause := "its guests return after " + moment(due) + ", if it stays healthy"
		d.out = append(d.out, Command{Kind: FailbackScheduled, Node: n, Cause: cause})
	}
}

func (d *decider) failbacksAreDue(host string) bool {
	due := d.host(host).FailbackAt
	return !due.IsZero() && !d.view.Now.Before(due) && d.view.alive(host) && d.whyNotHealthy(host) == ""
}

// plannedWorkRuns reports whether any guest is being drained, moved or copied, or has just been.
func (d *decider) plannedWorkRuns() bool {
	for _, e := range slices.Backward(d.state.Events) {
		if !within(failbackPause, e.Time, d.view.Now) {
			break
		}
		if e.Kind == Synced || e.Kind == MovedOff {
			return true
		}
	}
	for _, p := range d.state.Protections {
		drained := p.Phase == Protected && d.drainedHost(p) != ""
		moves := p.Moving || p.Destination != "" || p.Transfer.Active() || p.Failback.Started
		syncs := p.Phase == Syncing || p.in(Solo, Recovering) && within(refusalBackoff, p.Since, d.view.Now)
		if drained || moves || syncs && p.Refusals <= toleratedFailures { // Syncs that keep failing block nothing.
			return true
		}
	}
	return false
}

// isReadyForFailback is false while a guest is in a state that normally passes, and which is not worth its one attempt.
func (d *decider) isReadyForFailback(p Protection) bool {
	for _, other := range d.groupMates(p) {
		if other.Primary == p.Failback.Host && other.Failback.pending() && !d.failbacksAreDue(other.Failback.Host) {
			return false
		}
	}
	switch {
	case !d.isUp(p.Primary), p.Power.Pending():
		return false
	case p.Phase == Off:
		return !p.Booted && !within(OffSettleTime, p.Since, d.view.Now)
	case p.Phase != Protected, !d.isUp(p.Backup), p.Frozen, p.WantedMode != "":
		return false
	}
	backup, known := d.view.survey(p.Backup)
	return known && !slices.Contains(backup.ReplicasInUse, p.Domain)
}

// groupMates returns the other guests of an anti-affinity group, by name.
func (d *decider) groupMates(p Protection) (mates []Protection) {
	for name, other := range d.state.Protections {
		if p.AntiAffinity != "" && other.AntiAffinity == p.AntiAffinity && name != p.Domain {
			mates = append(mates, other)
		}
	}
	slices.SortFunc(mates, func(a, b Protection) int { return cmp.Compare(a.Domain, b.Domain) })
	return mates
}

// startFailback makes the guest's one attempt, once the hosts have answered. Its consent covers only the usual time
// without a replica, so the rules of hold.go and the guest's host prevent any other harm.
func (d *decider) startFailback(p Protection) decision {
	refusal, answered := d.askPreferredHost(p)
	if !answered {
		return decision{}
	}
	obstacle, answered := d.planFailback(p)
	if !answered {
		return decision{}
	}
	if why := cmp.Or(obstacle, refusal); why != "" {
		return propose(p, Command{Kind: FailbackSkipped, Cause: why})
	}

	c := d.state.MoveCommand(p, p.Failback.Host, false)
	c.Failback, c.Consent = true, &Consent{All: Harm{Sync: true}}
	c.Cause = "it returns to " + p.Failback.Host + " after that host's shutdown"
	return decision{Command: c}
}

// askPreferredHost asks whether that host can take the guest, and has it test-start the guest, unless it has the replica.
func (d *decider) askPreferredHost(p Protection) (refusal string, answered bool) {
	host := p.Failback.Host
	if host == p.Backup {
		return "", true
	}
	if p.Pinned = host; p.Phase == Off {
		p = p.asBooted()
	}
	pl := d.placed()
	asked := len(pl.questions)
	if _, fits := pl.best(p); fits {
		return "", true
	}
	return host + " " + pl.explain(p, host), len(pl.questions) == asked
}

// planFailback says why hamgr balance would leave the guest where it is, or without a replica. Otherwise it returns "".
func (d *decider) planFailback(p Protection) (obstacle string, answered bool) {
	guests := append([]Protection{p}, d.groupMates(p)...)
	for i, g := range guests {
		if guests[i].Prefer = g.Failback.Host; !g.Failback.pending() { // It stays, and counts only for anti-affinity.
			guests[i].Prefer = g.Primary
		}
	}
	if why := BalanceExcept(guests, d.failbacksAreDue, nil)[0].Obstacle; why != "" {
		return why, true
	}

	answered = true
	v := d.view.WithInstalledQEMU(d.state, func(host string) string {
		survey, known := d.view.survey(host)
		answered = answered && known
		return survey.QEMU
	})
	plan := NewPlanner(d.state, v).Move(p.Domain, p.Failback.Host, false)
	if plan.Harm().NoReplica {
		return "it would have no replica there (" + plan.NoReplica + ")", answered
	}
	return plan.Stays, answered
}

// failbackMustEnd says why the move of a protected guest's failback is cancelled before its handover, or returns "". An
// operator's move would wait instead.
func (d *decider) failbackMustEnd(p Protection) string {
	switch {
	case !p.Failback.Started || p.Destination == "":
		return ""
	case p.Suspended:
		return "it is suspended"
	case p.Destination == p.Backup && d.moveNeeds(p) != Harm{}:
		return "it would be left without a replica"
	}
	return cmp.Or(d.whyFailbackStops(p), d.state.WhyNotMoveTo(p, p.Destination))
}

// whyFailbackStops says why a failback that has started must not continue, whether its guest runs or not. Otherwise it
// returns "".
func (d *decider) whyFailbackStops(p Protection) string {
	if !p.Failback.Started {
		return ""
	}
	return cmp.Or(d.whyNoFailback(p), d.whyNotHealthy(p.Failback.Host))
}
