package apiv1

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/problem"
	"github.com/hamgr/hamgr/internal/shell"
)

// Health is the result of a health check of one guest or the whole cluster.
type Health struct {
	OK       bool     `json:"ok"`
	Text     string   `json:"text"`     // a one-line summary
	Problems []string `json:"problems"` // everything that needs an operator's attention
	// Items has the same problems in structured form, and also the advisory ones. Older nodes omit it.
	Items []Problem `json:"items"`
	// Missing lists the guests that would not survive a host failure, and the hosts that are down.
	Missing []string `json:"missing,omitempty"`
	// Settled is set once Missing has been empty for SettledAfter, so that the next host can be rebooted. Only requests
	// that wait can observe that.
	Settled bool           `json:"settled"`
	AsOf    `json:"as_of"` // changes with Missing and Settled

	Stale *Stale `json:"stale,omitempty"` // as in Status
}

// SettledAfter is how long Health.Missing must stay empty. A host that was told to reboot looks healthy for up to a
// second before it announces that.
const SettledAfter = 2 * time.Second

// Health evaluates the status of the whole cluster, or of one guest if domain is not empty. It returns an error if that
// guest is not protected.
func (s Status) Health(domain string) (Health, error) {
	h := Health{Items: s.AllProblems(), Stale: s.Stale}
	if domain != "" && s.Index > 0 {
		p, err := s.Guest(domain)
		if err != nil {
			return Health{}, err
		}
		s.Protections, h.Items = []ProtectionStatus{p}, s.ProblemsOf(domain)
		if p.Phase == core.Off && p.Waiting == "" { // not a problem for the cluster, but the guest is not protected
			h.Missing = []string{strings.TrimSuffix(domain+" is off: "+p.Reason, ": ")}
		}
	}
	faults := slices.DeleteFunc(slices.Clone(h.Items), func(p Problem) bool { return p.Advisory })
	h.Problems = append(DescribeProblems(faults), h.Missing...)
	for _, p := range h.Items {
		if p.Missing {
			h.Missing = append(h.Missing, p.Message)
		}
	}
	h.OK, h.AsOf = len(h.Problems) == 0, digest(h.Missing)
	h.Text = strings.ReplaceAll(strings.Join(h.Problems, "; "), "\n", " ")
	if h.OK {
		isOff := func(p ProtectionStatus) bool { return p.Phase == core.Off }
		on := slices.DeleteFunc(slices.Clone(s.Protections), isOff)
		h.Text = fmt.Sprintf("healthy; protected guests: %d", len(on))
		if off := len(s.Protections) - len(on); off > 0 {
			h.Text += fmt.Sprintf("; off: %d", off)
		}
	}
	for _, p := range h.Items {
		if p.Advisory {
			h.Text += "; " + p.String()
		}
	}
	return h, nil
}

// LimitsOf returns the failures that a guest would not survive.
func (s Status) LimitsOf(domain string) (list []core.Limit) {
	for _, l := range s.Limits {
		if one, ok := l.About(domain); ok {
			list = append(list, one)
		}
	}
	return list
}

// WatchHealth returns a function that evaluates successive statuses like Status.Health, and also sets Health.Settled
// once nothing has been missing for settledAfter. A single guest is settled as soon as it is protected.
func WatchHealth(domain string, settledAfter time.Duration) func(Status) (Health, error) {
	var complete stopwatch
	if domain != "" {
		settledAfter = 0
	}
	return func(s Status) (Health, error) {
		h, err := s.Health(domain)
		h.Settled = complete.atLeast(settledAfter, err == nil && len(h.Missing) == 0)
		if h.Settled {
			h.AsOf = "settled"
		}
		return h, err
	}
}

// Guest is the status of a protected guest, in a form that a request can wait on.
type Guest struct {
	ProtectionStatus
	AsOf `json:"as_of"` // changes with the protection, and when checkpointing starts or stops
}

// GuestOf adds the AsOf stamp to a guest's status.
func GuestOf(p ProtectionStatus) Guest {
	stats := cmp.Or(p.Stats, &Stats{})
	return Guest{p, digest(p.Protection, p.Stats != nil, stats.Session, stats.BlockedPort != "", p.seedStep())}
}

// Known returns an error if the responding node has not loaded the cluster state yet. The absence of a guest from such
// a status means nothing.
func (s Status) Known() error {
	if s.Index > 0 {
		return nil
	}
	if s.Stale != nil && s.Leader == "" {
		return Failure(CodeUnreachable, "hamgr status shows the last known state", "%s", s.Stale.Reason)
	}
	return Failure(CodeUnreachable, "try again in a moment", "hamgr on %s has not loaded the cluster state yet", s.Node)
}

// Guest returns the status of a protected guest, or an error that explains why there is none.
func (s Status) Guest(domain string) (ProtectionStatus, error) {
	if err := s.Known(); err != nil {
		return ProtectionStatus{}, err
	}
	for _, p := range s.Protections {
		if p.Domain == domain {
			return p, nil
		}
	}
	for _, o := range s.OlderDisks {
		if o.Domain == domain {
			return ProtectionStatus{}, Failure(CodeNotFound, "", "%s is not protected, and %s", domain, o.Problem)
		}
	}
	for _, u := range s.Unprotected {
		if u.Domain == domain {
			return ProtectionStatus{}, Failure(CodeNotFound, "", "%s", u)
		}
	}
	var names []string
	for _, p := range s.Protections {
		names = append(names, p.Domain)
	}
	advice := "run hamgr protect " + shell.Arg(domain) + " to protect it, or hamgr status --all to list all guests"
	advice = cmp.Or(DidYouMean(domain, names), advice)
	return ProtectionStatus{}, Failure(CodeNotFound, advice, "%s is not protected", domain)
}

// Condition describes the node's State in words that complete the sentence "h2 is ...".
func (n NodeStatus) Condition() string {
	switch n.State {
	case "alive":
		return "up"
	case "silent":
		return "unreachable"
	case "deaf":
		return "not receiving heartbeats"
	case "second-path":
		return "reachable only on its second network"
	case "process-down":
		return "up, but its hamgr daemon is not running"
	}
	return n.State
}

// isDown reports whether the node is known to have a fault. The state "unknown" only means that the responding node
// does not monitor it.
func (n NodeStatus) isDown() bool { return n.State != "alive" && n.State != "unknown" }

// Problem is one condition that needs an operator's attention. It has a kind, a severity, a guest or host, a message
// and advice.
type Problem = problem.Problem

// ProblemKinds returns the values of Problem.Kind that this version reports.
func ProblemKinds() (list []string) {
	for _, kind := range problem.Kinds() {
		list = append(list, string(kind))
	}
	return list
}

// SyncStep is the step, in percent, in which messages report the progress of a sync. It limits their number.
const SyncStep = 25

// Evaluate returns the value for Status.Problems. state is the cluster state from which the status was made.
func (s Status) Evaluate(state core.State, now time.Time) []Problem {
	f := problem.Facts{
		Now: now, Managers: s.Warning, Limits: s.Limits, Shortages: s.Shortages, Network: s.Network,
		Receivers: s.AlarmProblems, Down: map[string]string{}, Guests: map[string]problem.GuestFacts{},
	}
	if err := s.Known(); err != nil {
		f.Starting = err.Error()
	}
	switch {
	case s.Leader == "" && s.Stale != nil:
		f.NoLeader = s.Stale.Reason
	case s.Leader == "" && f.Starting == "":
		f.NoLeader = "the cluster has no leader"
	}
	for _, n := range s.Nodes {
		if n.isDown() {
			f.Down[n.Name] = n.Condition()
		}
	}
	for _, p := range s.Protections {
		f.Guests[p.Domain] = p.facts()
	}
	return problem.OfCluster(state, f)
}

// facts returns what the guest's host and the leader have observed.
func (p ProtectionStatus) facts() problem.GuestFacts {
	f := problem.GuestFacts{Waiting: p.Waiting}
	if p.Stats == nil {
		return f
	}
	f.Asleep, f.Panicked, f.Copied = p.Stats.Asleep, p.Stats.Panicked, min(p.Stats.SyncPercent, 99)/SyncStep*SyncStep
	f.ClockLoss, f.BlockedPort = p.Stats.ClockLoss, p.Stats.BlockedPort
	if p.Stats.Function != nil {
		f.Unreachable = p.Stats.Function.Problem
	} else if p.Phase != core.Protected { // otherwise the cluster state already records it
		f.Unreachable = p.Stats.Unreachable
	}
	return f
}

// AllProblems returns Status.Problems. If an older node has omitted that list, it evaluates the other fields instead.
func (s Status) AllProblems() []Problem {
	if s.Problems != nil {
		return s.Problems
	}
	state := core.State{
		Nodes: map[string]core.Node{}, Managers: map[string]string{},
		Protections: map[string]core.Protection{}, Ended: map[string]core.Ended{},
	}
	for _, n := range s.Nodes {
		state.Nodes[n.Name] = n.Node
		if n.Manager {
			state.Managers[n.Name] = n.Addr
		}
	}
	for _, p := range s.Protections {
		state.Protections[p.Domain] = p.Protection
	}
	for _, u := range s.Unprotected {
		state.Ended[u.Domain] = core.Ended{Again: true, Primary: u.Node, ShutDown: u.ShutDown}
	}
	for _, o := range s.OlderDisks {
		e := state.Ended[o.Domain]
		e.OlderDisks, e.OlderOn = o.Problem, o.Node
		state.Ended[o.Domain] = e
	}
	return s.Evaluate(state, time.Now())
}

// ProblemsOf returns the problems that affect one guest: its own, those of the devices that it uses, the lack of a
// leader, and the failures that it would not survive.
func (s Status) ProblemsOf(domain string) []Problem {
	guest, _ := s.Guest(domain) // An unknown guest uses no device.
	own := slices.DeleteFunc(slices.Clone(s.AllProblems()), func(p Problem) bool {
		if problem.Affects(p, guest.Protection, s.Parts[p.Host]) {
			return false
		}
		affectsAll := p.Kind == problem.NoLeader || p.Kind == problem.Starting
		return !affectsAll && (p.Guest != domain || p.Kind == problem.MemberDown)
	})
	return append(own, problem.OfLimits(s.LimitsOf(domain))...)
}

// DescribeProblems returns one line for each problem, with its advice. Hosts that share a problem share a line.
func DescribeProblems(list []Problem) []string {
	lines := []string{}
	for _, p := range list {
		lines = append(lines, p.String())
	}
	return slices.Compact(lines)
}

// NodeProblems lists the problems of hosts that still work, but need an operator's attention.
func (s Status) NodeProblems() (list []string) {
	for _, p := range s.AllProblems() {
		if p.Kind == problem.HostProblem {
			list = append(list, p.String())
		}
	}
	return list
}

// Remarks lists what needs attention, even if the guest is protected.
func (p ProtectionStatus) Remarks() (list []string) {
	for _, found := range problem.OfGuest(p.Protection, p.facts(), time.Now()) {
		if !found.Missing && !found.Advisory {
			list = append(list, found.String())
		}
	}
	return list
}

// Problems returns the faults of a guest that its phase does not show.
func (p ProtectionStatus) Problems() (list []string) {
	for _, found := range problem.OfGuest(p.Protection, p.facts(), time.Now()) {
		if found.Degrades {
			list = append(list, found.Cause)
		}
	}
	return list
}

// String warns a user who may assume that the guest is still protected.
func (u Unprotected) String() string {
	return problem.OfUnprotected(u.Domain, u.Node, u.ShutDown).String()
}

// StaleHeader is set on the answer to a read request while the answering host knows no leader. Its value is
// Stale.String.
const StaleHeader = "Hamgr-Stale"

// Stale marks an answer that comes from the last state a host knew. The cluster may have changed since.
type Stale struct {
	// Reason says why the host has no current state, and what to do about it.
	Reason string `json:"reason"`
	// LastChange is the time of the newest event in the last known state.
	LastChange time.Time `json:"last_change,omitzero"`
	// Managers are the voters in the newest membership that any reachable host knows.
	Managers []string `json:"managers,omitempty"`
	// Down are the managers that do not respond.
	Down []string `json:"down,omitempty"`
	// Needed is how many of Down must be started before a leader can be elected.
	Needed int `json:"needed,omitempty"`
}

// String returns the warning that accompanies a stale answer.
func (s Stale) String() string {
	if s.LastChange.IsZero() {
		return s.Reason
	}
	return fmt.Sprintf("%s. This is the last known state and may be stale (last change: %s)",
		s.Reason, s.LastChange.UTC().Format(time.RFC3339))
}

// StartAdvice says which managers must be started to regain quorum. It is empty if enough of them are running.
func (s Stale) StartAdvice() string {
	switch {
	case s.Needed == 0:
		return ""
	case s.Needed == len(s.Down):
		return "start " + strings.Join(s.Down, " and ")
	case s.Needed == 1:
		return "start " + strings.Join(s.Down, " or ")
	}
	return fmt.Sprintf("start %d of %s", s.Needed, strings.Join(s.Down, ", "))
}
