package apiv1

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// Health is the result of a health check of one guest or the whole cluster.
type Health struct {
	OK       bool     `json:"ok"`
	Text     string   `json:"text"`     // a one-line summary
	Problems []string `json:"problems"` // everything that needs an operator's attention
	// Missing is the subset of Problems about guests that would not survive a host failure, and hosts that are down.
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
	if domain != "" && s.Index > 0 {
		p, err := s.Guest(domain)
		if err != nil {
			return Health{}, err
		}
		s.Protections, s.Limits = []ProtectionStatus{p}, s.LimitsOf(domain)
		s.Nodes, s.Unprotected, s.OlderDisks = nil, nil, nil
	}
	h := Health{Missing: append(s.notProtected(domain != ""), s.missingHosts()...), Stale: s.Stale}
	h.Problems = append([]string{}, h.Missing...)
	for _, l := range s.Limits {
		h.Problems = append(h.Problems, l.String())
	}
	managerDown := slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.Manager && n.isDown() })
	// While all managers are up, their number is the operator's choice and not a problem.
	if s.Warning != "" && len(s.Limits) == 0 && managerDown {
		h.Problems = append(h.Problems, s.Warning)
	}
	h.Problems = append(h.Problems, s.NodeProblems()...)
	for _, p := range s.Protections {
		h.Problems = append(h.Problems, p.Remarks()...)
	}
	if domain == "" {
		h.Problems = append(h.Problems, s.AlarmProblems...)
		for _, short := range s.Shortages {
			h.Problems = append(h.Problems, short.String())
		}
		for _, f := range s.Network {
			h.Problems = append(h.Problems, "network: "+f.Why)
		}
	}
	for _, u := range s.Unprotected {
		h.Problems = append(h.Problems, u.String())
	}
	for _, o := range s.OlderDisks {
		h.Problems = append(h.Problems, o.String())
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
	return Guest{p, digest(p.Protection, p.Stats != nil, p.Stats != nil && p.Stats.Session)}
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

// SyncStep is the step, in percent, in which messages report the progress of a sync. It limits their number.
const SyncStep = 25

// notProtected lists the reasons why guests would not survive a host failure. Guests that are off are only listed with
// includeOff.
func (s Status) notProtected(includeOff bool) (list []string) {
	if err := s.Known(); err != nil {
		return []string{err.Error()}
	}
	if s.Leader == "" {
		list = append(list, "the cluster has no leader")
	}
	if s.Stale != nil && s.Stale.Needed > 0 {
		list = append(list, s.Stale.StartAdvice())
	}
	for _, p := range s.Protections {
		switch {
		case p.Waiting != "":
			list = append(list, p.Domain+": "+p.Waiting)
		case p.Phase == core.Protected, p.Phase == core.Off && !includeOff:
		case p.Phase == core.Syncing && p.Stats != nil && p.Stats.SyncPercent >= SyncStep:
			percent := min(p.Stats.SyncPercent, 99) / SyncStep * SyncStep
			list = append(list, fmt.Sprintf("%s is syncing: more than %d%% copied", p.Domain, percent))
		case p.Reason != "":
			list = append(list, fmt.Sprintf("%s is %s: %s", p.Domain, p.Phase, p.Reason))
		default:
			list = append(list, fmt.Sprintf("%s is %s", p.Domain, p.Phase))
		}
	}
	return list
}

// missingHosts lists the hosts that are down or about to go down, except those that an operator has drained.
func (s Status) missingHosts() (list []string) {
	for _, n := range s.Nodes {
		switch {
		case n.Drained && !n.Reported:
		case n.isDown():
			list = append(list, n.Name+" is "+n.Condition())
		case n.Reported:
			list = append(list, n.Name+" is drained because a monitor reported a failure")
		case n.Leaving:
			list = append(list, n.Name+" is shutting down or rebooting")
		}
	}
	return list
}

// NodeProblems lists the problems of hosts that still work, but need an operator's attention.
func (s Status) NodeProblems() (list []string) {
	for _, n := range s.Nodes {
		if n.Problem != "" {
			list = append(list, n.Name+": "+n.Problem)
		}
	}
	return list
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

// Remarks lists what needs attention, even if the guest is protected.
func (p ProtectionStatus) Remarks() (list []string) {
	switch {
	case p.Stats != nil && p.Stats.Asleep:
		list = append(list, fmt.Sprintf("%s is asleep (suspended to RAM); to wake it, run virsh dompmwakeup %s on %s",
			p.Domain, shell.Guest(p.Domain, p.UUID), p.Primary))
	case p.Stats != nil && p.Stats.Panicked:
		list = append(list, fmt.Sprintf("%s is paused after a kernel panic; to reboot it, "+
			"run virsh reset %s and virsh resume %[2]s on %[3]s", p.Domain, shell.Guest(p.Domain, p.UUID), p.Primary))
	case p.Suspended:
		list = append(list, fmt.Sprintf("%s is suspended; to continue, run virsh resume %s",
			p.Domain, shell.Guest(p.Domain, p.UUID)))
	}
	for _, problem := range p.Problems() {
		if p.Phase == core.Protected {
			list = append(list, p.Domain+" is degraded: "+problem)
		} else {
			list = append(list, p.Domain+": "+problem)
		}
	}
	return list
}

// Problems returns the faults of a guest that its phase does not show.
func (p ProtectionStatus) Problems() []string {
	all := []string{
		p.CopyProblem(), p.OlderDisks, p.Degraded, p.SpareAdvice(),
		p.ProbeFailed, p.RehearsalFailed, p.Mismatch, p.Together, p.reachProblem(),
	}
	return slices.DeleteFunc(all, func(problem string) bool { return problem == "" })
}

// reachProblem says why clients cannot reach the guest. For a protected guest it is empty, because the cluster state
// already contains that problem.
func (p ProtectionStatus) reachProblem() string {
	switch {
	case p.Stats == nil:
	case p.Stats.Function != nil:
		return p.Stats.Function.Problem
	case p.Phase != core.Protected:
		return p.Stats.Unreachable
	}
	return ""
}

// String warns a user who may assume that the guest is still protected.
func (u Unprotected) String() string {
	return fmt.Sprintf("%s is running unprotected on %s: it was shut down or saved at %s; run hamgr protect %s",
		u.Domain, u.Node, u.ShutDown.Format(time.RFC3339), shell.Arg(u.Domain))
}
