package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// Explanation says why a protection is as it is, and what would become of the guest if a
// host died now. The answers about deaths are Decide's own, on a copy of the state.
type Explanation struct {
	Domain  string    `json:"domain"`
	Phase   Phase     `json:"phase"`
	Since   time.Time `json:"since"`
	Because string    `json:"because,omitempty"` // the cause of the decision that led here
	Next    string    `json:"next"`              // what the leader would do now, or why it waits
	IfDead  []Death   `json:"if_dead"`           // one for each node
	Unfit   []Unfit   `json:"unfit,omitempty"`   // nodes that cannot be its next backup; Next has them for a guest without one
	Differ  []Unfit   `json:"differ,omitempty"`  // what the guest would lack on these nodes, or have otherwise, although they can be its next backup
	Network []Unfit   `json:"network,omitempty"` // what is wrong between the nodes, and what helps. Whoever asks Explain adds it
	Scale   string    `json:"scale,omitempty"`   // what it does in its scale group
	Events  []Event   `json:"events"`            // the decisions about this domain, oldest first
}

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

// NextBackups are the nodes of which an explanation says that they will get a replica.
func (e Explanation) NextBackups() (nodes []string) {
	for _, d := range e.IfDead {
		if d.Backup != "" && !slices.Contains(nodes, d.Backup) {
			nodes = append(nodes, d.Backup)
		}
	}
	return nodes
}

// Unfit is a node that cannot take the guest, and why.
type Unfit struct {
	Node string `json:"node"`
	Why  string `json:"why"`
}

// Explain explains one protection, as the leader sees it. Errors: ErrUnknownDomain.
func Explain(s State, v View, domain string) (Explanation, error) {
	p, ok := s.Protections[domain]
	if !ok {
		return Explanation{}, fmt.Errorf("%w: %q", ErrUnknownDomain, domain)
	}
	e := Explanation{Domain: domain, Phase: p.Phase, Since: p.Since, Because: s.Because(p), Next: next(s, v, p) + but(p.CopyProblem()) + but(p.SpareAdvice()), Events: []Event{}}
	if g, number, ok := s.MemberOf(p.UUID); ok {
		e.Scale = g.explain(number)
	}
	for _, x := range s.Events {
		if x.Domain == domain || e.Scale != "" && x.Target == domain {
			e.Events = append(e.Events, x)
		}
	}
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		e.IfDead = append(e.IfDead, ifDead(s, v, n).of(domain))
	}
	if p.Phase != Solo {
		e.Unfit = unfit(s, v, p)
	}
	return e, nil
}

// Because is why a protection is in its phase, for people. A guest that has just moved has no replica for the reason for which it moved, and not
// because that was a success.
func (s State) Because(p Protection) string {
	moved := ""
	for _, e := range s.Events {
		if e.Domain != p.Domain || e.Generation != p.Generation {
			continue
		}
		if e.Kind == Restored && e.Cause == p.Reason && moved != "" {
			return moved
		}
		if e.Kind != Restored {
			moved = e.Cause
		}
	}
	return p.Reason
}

// next is what Decide would do, in words.
func next(s State, v View, p Protection) string {
	if v.Isolated {
		return v.Self + " receives no heartbeat, and may itself be cut off: it decides nothing until another host answers"
	}
	if c, ok := about(Decide(s, v), p.Domain); ok {
		return doing(c, p)
	}
	cause, primaryDead := deadCause(v, p.Primary)
	_, backupDead := deadCause(v, p.Backup)
	switch {
	case p.Phase == Solo && p.isAlone(v.Now):
		return fmt.Sprintf("nothing until %s: it runs without a replica, as ordered; hamgr protect %s ends that", moment(p.Alone), shell.Arg(p.Domain))
	case p.Phase == Solo && p.Suspended:
		return "nothing: it is suspended, and gets a replica when it runs again"
	case p.Phase == Protected && p.Moving:
		return fmt.Sprintf("%s is handing it over to %s", p.Primary, p.Backup)
	case p.Phase == Protected && p.WantedMode != "":
		return fmt.Sprintf("%s is changing the mode to %s", p.Primary, p.WantedMode)
	case p.Phase == Protected && s.replicaGone(p):
		return fmt.Sprintf("waiting for %s: hamgr on %s was restarted, and the replica went with it", p.Primary, p.Backup)
	case p.Phase == Protected && backupDead:
		return "both of its hosts are dead; it continues on the first one that is back"
	case p.Phase == Protected:
		return "nothing: it is protected" + suspended(p) + but(p.OlderDisks) + but(p.Degraded) + but(p.ProbeFailed) + but(groupsOf(s, v.Now).describe(p))
	case p.Phase == Syncing:
		return fmt.Sprintf("%s is copying its %s to %s", p.Primary, p.Mode.Copies(), p.Backup)
	case p.Phase == Recovering && primaryDead && v.HostSilence(p.Primary) == 0: // it may run there
		return fmt.Sprintf("waiting for %s, which must run it: %s; start hamgr on %s, or switch %s off", p.Primary, cause, p.Primary, p.Primary)
	case p.Phase == Recovering && p.Mode == Boot:
		return p.Primary + " is booting it from its disks"
	case p.Phase == Recovering && p.ColdStart:
		return fmt.Sprintf("%s is restarting it, without its memory", p.Primary)
	case p.Phase == Recovering:
		return fmt.Sprintf("%s is restoring it", p.Primary)
	case p.Phase == Lost && p.Former != "" && p.SpareAdvice() != "":
		return "waiting for " + p.Primary + ", which was to restore it"
	case p.Phase == Lost && p.Former != "":
		return fmt.Sprintf("waiting for %s, which was to restore it; its copy on %s is isolated meanwhile. If %s is off for good, hamgr unprotect %s lets that copy continue",
			p.Primary, p.Former, p.Primary, shell.Arg(p.Domain))
	case p.Phase == Lost && p.Restarts() && !primaryDead && p.refusedBy(p.Primary, v.Now):
		return "it did not start, and is tried again in a moment"
	case p.Phase == Lost && p.restartsAnywhere() && !p.Disks:
		return "waiting for a host to restart it on, without its memory"
	case p.Phase == Lost && (p.Restarts() || primaryDead && p.Autostart && !p.NotStarted):
		return fmt.Sprintf("waiting for %s, where it ran last, to restart it there without its memory", p.Primary)
	case p.Phase == Lost && p.OnLoss == OnLossRestart:
		return fmt.Sprintf("nothing: it was restarted %d times and never became protected; %s", p.Starts, byHand(p, primaryDead))
	case p.Phase == Lost:
		return "nothing: its memory is lost; " + byHand(p, primaryDead)
	}
	return "waiting for a backup; " + newPlacement(s, v, groupsOf(s, v.Now)).whyNone(s, p)
}

// moment is a time in words for people. Whoever shows them puts it into the zone of the reader, which this host
// does not know.
func moment(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// byHand says how to start a lost guest that hamgr does not start.
func byHand(p Protection, dead bool) string {
	if dead {
		return fmt.Sprintf("when %s is back, where it ran last, hamgr start %s starts it there", p.Primary, shell.Arg(p.Domain))
	}
	return fmt.Sprintf("hamgr start %s starts it on %s, where it ran last", shell.Arg(p.Domain), p.Primary)
}

func suspended(p Protection) string {
	if p.Suspended {
		return ", and suspended by its user"
	}
	return ""
}

func but(what string) string {
	if what == "" {
		return ""
	}
	return ", but " + what
}

// whyNone says of each node why it is not the backup of a guest that has none.
func (pl *placement) whyNone(s State, p Protection) string {
	var list []string
	for _, n := range s.Hosts() {
		if n != p.Primary {
			list = append(list, n+" "+pl.explain(p, n))
		}
	}
	if len(list) == 0 {
		return "there is no other node"
	}
	return strings.Join(list, "; ")
}

// unfit are the nodes that could not be the next backup of a guest that has one.
func unfit(s State, v View, p Protection) (list []Unfit) {
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		if why, _ := v.unfit(p, n); why != "" && n != p.Primary && n != p.Backup {
			list = append(list, Unfit{n, why})
		}
	}
	return list
}

func doing(c Command, p Protection) string {
	switch c.Kind {
	case FailOver:
		return fmt.Sprintf("to fail over from %s to %s: %s", p.Primary, p.Backup, c.Cause)
	case GiveBack:
		return fmt.Sprintf("to continue with its copy on %s: %s", p.Former, c.Cause)
	case GoSolo:
		return fmt.Sprintf("to continue without %s: %s", p.Backup, c.Cause)
	case MarkLost:
		return "to give it up: " + c.Cause
	case Restart:
		return "to restart it on " + c.Backup + ", without its memory"
	case Move:
		return fmt.Sprintf("to move it from %s to %s: %s", p.Primary, p.Backup, c.Cause)
	case Assign:
		return "to copy its " + p.Mode.Copies() + " to " + c.Backup
	case Ask:
		return fmt.Sprintf("to ask %s whether it can take it", c.Backup)
	}
	return string(c.Kind)
}

// about finds what is to be done for a domain; what is only to be said is left out.
func about(list []Command, domain string) (Command, bool) {
	i := slices.IndexFunc(list, func(c Command) bool { return c.Domain == domain && c.Kind != Together && c.Kind != Apart })
	if i < 0 {
		return Command{}, false
	}
	return list[i], true
}

func deadCause(v View, node string) (cause string, dead bool) {
	if node == "" {
		return "", false
	}
	dead, cause = v.Dead(node)
	return cause, dead
}

// without is v as it will be seen once node has been dead for long enough.
func (v View) without(node string) View {
	out := v
	out.Dead = func(n string) (bool, string) {
		if n == node {
			return true, node + " is dead"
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
	out.LeaseExpired = func(n string) bool { return n == node || v.LeaseExpired != nil && v.LeaseExpired(n) }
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
			if c.Domain == "" || c.Kind == Ask || c.Kind == Together || c.Kind == Apart || !applyHere(&s, c) {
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
	d := Death{Node: f.node}
	if f.undecided != "" {
		d.Outcome = "nothing can be decided: " + f.undecided + standstill(before, f.node)
		d.Survives = standstill(before, f.node) == runsOn
		return d
	}
	d.Outcome = outcome(before, after, f.node)
	if other := f.groups.other(after, after.Primary, ""); other != "" && after.Phase != Lost && after.Primary != f.node {
		d.Outcome += fmt.Sprintf("; %s of its group is there, too", other)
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
			if p := s.Protections[domain]; p.Primary == n || p.Backup == n || f.undecided != "" {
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
	return v.Self + " would receive no heartbeat, and may itself be cut off"
}

// standstill is what becomes of a guest while nothing can be decided. Its output needs commits, or a lease, or neither.
func standstill(p Protection, node string) string {
	held := p.Phase == Protected && p.buffersOutput()
	leased := !held && !p.Function && (p.OnLoss == OnLossRestart || p.Mode == Checkpoint && p.Phase != Solo)
	switch {
	case p.Phase == Lost:
		return ""
	case node == p.Primary:
		return "; it does not run meanwhile"
	case leased || held && node == p.Backup:
		return "; it runs, but cannot be reached meanwhile"
	}
	return runsOn
}

const runsOn = "; it keeps running"

func again(after Protection) string {
	if after.Backup == "" {
		return "; no other host can take its replica then"
	}
	return fmt.Sprintf("; then protected again on %s", after.Backup)
}

func outcome(before, after Protection, node string) string {
	again := again(after)
	switch {
	case before.Phase == Lost:
		return "it is lost already"
	case after.SpareAdvice() != "":
		return fmt.Sprintf("waits for %s; hamgr start could boot it on %s from its disks as of %s", after.Primary, after.Spare.Node, moment(after.Spare.Of))
	case after.Phase == Lost:
		return fmt.Sprintf("lost: %s has its only copy", before.Primary)
	case after.Primary != before.Primary && before.Mode == Checkpoint:
		return fmt.Sprintf("continues on %s from its last checkpoint; what clients have seen since may be undone%s", after.Primary, again)
	case after.Primary != before.Primary && before.Mode == Boot:
		return fmt.Sprintf("is rebooted on %s from its disks, with every write that it had acknowledged%s", after.Primary, again)
	case after.Primary != before.Primary:
		return fmt.Sprintf("continues on %s, nothing is lost%s", after.Primary, again)
	case node == before.Primary:
		return "nothing can be decided: its other host is dead, too"
	case node == before.Backup:
		return fmt.Sprintf("keeps running on %s without a replica%s", after.Primary, again)
	}
	return "nothing changes"
}
