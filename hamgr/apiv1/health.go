package apiv1

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// Health says whether all is well, with one guest or with everything.
type Health struct {
	OK       bool           `json:"ok"`
	Text     string         `json:"text"`              // on one line
	Problems []string       `json:"problems"`          // all that somebody should look at
	Missing  []string       `json:"missing,omitempty"` // of these: guests that would not outlive their host now, and hosts that are not there
	Settled  bool           `json:"settled"`           // nothing is missing, and that has lasted: the next host may be rebooted. Only who waits is told
	AsOf     `json:"as_of"` // differs when Missing or Settled does

	Stale *Stale `json:"stale,omitempty"` // as in Status
}

// SettledAfter is for how long nothing must be missing. A host that was told to reboot says so within a second, and until then
// all looks well.
const SettledAfter = 2 * time.Second

// Health judges by what one node sees. With a domain it is about that guest alone. Errors: it is not protected.
func (s Status) Health(domain string) (Health, error) {
	if domain != "" && s.Index > 0 {
		p, err := s.Guest(domain)
		if err != nil {
			return Health{}, err
		}
		s.Protections, s.Nodes, s.Unprotected, s.OlderDisks, s.Limits = []ProtectionStatus{p}, nil, nil, nil, s.LimitsOf(domain)
	}
	h := Health{Missing: append(s.notProtected(domain != ""), s.away()...), Stale: s.Stale}
	h.Problems = append([]string{}, h.Missing...)
	for _, l := range s.Limits {
		h.Problems = append(h.Problems, l.String())
	}
	if s.Warning != "" && len(s.Limits) == 0 && slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.Manager && n.unheard() }) {
		h.Problems = append(h.Problems, s.Warning) // while all are there, there are as many as somebody wanted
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
		on := slices.DeleteFunc(slices.Clone(s.Protections), func(p ProtectionStatus) bool { return p.Phase == core.Off })
		h.Text = fmt.Sprintf("healthy; protected guests: %d", len(on))
		if off := len(s.Protections) - len(on); off > 0 {
			h.Text += fmt.Sprintf("; off: %d", off)
		}
	}
	return h, nil
}

// LimitsOf are the failures that one guest would not survive.
func (s Status) LimitsOf(domain string) (list []core.Limit) {
	for _, l := range s.Limits {
		if one, ok := l.About(domain); ok {
			list = append(list, one)
		}
	}
	return list
}

// WatchHealth is Health for one who looks again and again: it also says when that has Settled, which takes so long. That a guest
// is protected needs no time.
func WatchHealth(domain string, settledAfter time.Duration) func(Status) (Health, error) {
	var well lasting
	if domain != "" {
		settledAfter = 0
	}
	return func(s Status) (Health, error) {
		h, err := s.Health(domain)
		if h.Settled = well.atLeast(settledAfter, err == nil && len(h.Missing) == 0); h.Settled {
			h.AsOf = "settled"
		}
		return h, err
	}
}

// Guest is a protected guest, for those who wait for something that somebody has ordered.
type Guest struct {
	ProtectionStatus
	AsOf `json:"as_of"` // differs when the protection does, or when checkpoints begin or end
}

// GuestOf is the answer to who waits for the guest.
func GuestOf(p ProtectionStatus) Guest {
	return Guest{p, digest(p.Protection, p.Stats != nil, p.Stats != nil && p.Stats.Session)}
}

// Known is an error while the node that answers knows of no guest yet, because its hamgr has only begun: its state has no index.
func (s Status) Known() error {
	if s.Index > 0 {
		return nil
	}
	if s.Stale != nil && s.Leader == "" {
		return Failure(CodeUnreachable, "hamgr status shows the last known state", "%s", s.Stale.Reason)
	}
	return Failure(CodeUnreachable, "try again in a moment", "hamgr on %s has not loaded the cluster state yet", s.Node)
}

// Guest finds a protected guest.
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

// SyncStep is in percent: how far a copy is, is told in such steps where each is a line.
const SyncStep = 25

// notProtected says why not every guest survives the loss of its host. A guest that is off counts only for who asks about it.
func (s Status) notProtected(asked bool) (list []string) {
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
		case p.Phase == core.Protected, p.Phase == core.Off && !asked:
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

// away names the hosts that are not there, or soon will not be. Somebody knows of those that are drained.
func (s Status) away() (list []string) {
	for _, n := range s.Nodes {
		switch {
		case n.Drained && !n.Reported:
		case n.unheard():
			list = append(list, n.Name+" is "+n.Condition())
		case n.Reported:
			list = append(list, n.Name+" is drained because a monitor reported a failure")
		case n.Leaving:
			list = append(list, n.Name+" is shutting down or rebooting")
		}
	}
	return list
}

// NodeProblems are what somebody should mend on hosts, which do their work meanwhile.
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

// unheard is false for a host that the one that answers does not listen to.
func (n NodeStatus) unheard() bool { return n.State != "alive" && n.State != "unknown" }

// Remarks are what needs attention although the guest may be protected.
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
		p.ProbeFailed, p.RehearsalFailed, p.Mismatch, p.Together, p.unreached(),
	}
	return slices.DeleteFunc(all, func(problem string) bool { return problem == "" })
}

// unreached is why clients do not reach it. While it is protected, the cluster knows that, too.
func (p ProtectionStatus) unreached() string {
	switch {
	case p.Stats == nil:
	case p.Stats.Function != nil:
		return p.Stats.Function.Problem
	case p.Phase != core.Protected:
		return p.Stats.Unreachable
	}
	return ""
}

// String is for a user who may take the guest for protected.
func (u Unprotected) String() string {
	return fmt.Sprintf("%s is running unprotected on %s: it was shut down or saved at %s; run hamgr protect %s",
		u.Domain, u.Node, u.ShutDown.Format(time.RFC3339), shell.Arg(u.Domain))
}

// lasting says whether something has been so for long enough, without a break, by who looks again and again.
type lasting struct{ since time.Time }

func (l *lasting) atLeast(d time.Duration, so bool) bool {
	switch {
	case !so:
		l.since = time.Time{}
		return false
	case l.since.IsZero():
		l.since = time.Now()
	}
	return time.Since(l.since) >= d
}

// AsOf tells an answer from the one before. Who waits for another answer names it (?since).
type AsOf string

// Stamp is the text of it.
func (a AsOf) Stamp() string { return string(a) }

// Stamped is an answer that can be waited for.
type Stamped interface{ Stamp() string }

// digest is never empty.
func digest(what ...any) AsOf {
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(what)
	return AsOf(strconv.FormatUint(h.Sum64(), 36))
}

// Drained says whether a node that was drained is empty.
type Drained struct {
	Node  string         `json:"node"`
	Empty bool           `json:"empty"`
	Left  []string       `json:"left"`            // what is not gone yet
	Stays []string       `json:"stays,omitempty"` // why some of it cannot leave now
	Stuck bool           `json:"stuck,omitempty"` // no other node has taken any of it for a while. Only who waits for a host that is to stop is told
	AsOf  `json:"as_of"` // differs when one of these does
}

// StuckAfter is how long a host that is to stop waits while no other one takes its guests: perhaps all are shut down together.
const StuckAfter = 15 * time.Second

// WatchDrained judges again and again whether a node is empty. One that stops should not lead the managers, either, nor have copies of
// guests that have left it: copies finds these, and is asked when all else is gone. Errors: those of Status.Known.
func WatchDrained(node string, stops bool, copies func(Status) []string) func(Status) (Drained, error) {
	var hopeless lasting
	return func(s Status) (Drained, error) {
		if err := s.Known(); err != nil {
			return Drained{}, err
		}
		left, moves := s.leftOn(node, stops)
		if len(left) == 0 && stops {
			left = copies(s)
		}
		d := Drained{Node: node, Empty: len(left) == 0, Left: append([]string{}, left...), AsOf: digest(left)}
		if i := slices.IndexFunc(s.Nodes, func(n NodeStatus) bool { return n.Name == node }); i >= 0 && len(s.Nodes[i].Stays) > 0 {
			d.Stays = s.Nodes[i].Stays
			d.AsOf = digest(left, d.Stays)
		}
		if d.Stuck = hopeless.atLeast(StuckAfter, stops && !d.Empty && !moves); d.Stuck {
			d.AsOf = "stuck"
		}
		return d, nil
	}
}

// leftOn is what is on a node that is to be empty. moves says that some of it is on its way, or may soon be.
func (s Status) leftOn(node string, stops bool) (left []string, moves bool) {
	for _, p := range s.Protections {
		if p.Phase == core.Off { // it stays there
			continue
		}
		if p.Phase != core.Lost && (p.Primary == node || p.Backup == node) || p.Former == node {
			left = append(left, p.remaining(node))
			moves = moves || p.Phase != core.Solo && p.Phase != core.Lost
		}
	}
	others := slices.DeleteFunc(slices.Clone(s.Nodes), func(n NodeStatus) bool { return n.Name == node || n.State != "alive" || !n.Usable() })
	if stops && s.Leader == node && slices.ContainsFunc(others, func(n NodeStatus) bool { return n.Manager }) {
		left, moves = append(left, "transferring cluster leadership"), true
	}
	return left, moves && len(others) > 0
}

func (p ProtectionStatus) remaining(node string) string {
	switch {
	case p.Backup == node:
		return "replica of " + p.Domain
	case p.Phase == core.Lost: // and not known to run on its primary
		return "the last copy of " + p.Domain
	case p.Moving, p.Former == node:
		return p.Domain + " is moving"
	case p.Phase == core.Protected:
		return p.Domain + " is waiting to move"
	}
	return fmt.Sprintf("%s is %s", p.Domain, p.Phase)
}

// IsCopy says that a node has not ended its copy of a guest, by what Domain says.
func IsCopy(d DomainInfo, err error) bool {
	return !errors.Is(err, ErrNoDomain) && d.State != "shut off" && d.State != "crashed"
}

// FirstCopy says what has become of the copy with which a protection begins.
type FirstCopy struct {
	State   CopyState        `json:"state"`
	Percent int              `json:"percent"`         // while it is Copying
	Cause   string           `json:"cause,omitempty"` // of a failure
	Guest   ProtectionStatus `json:"guest"`           // as it is now
	AsOf    `json:"as_of"`   // differs when State or Percent does
}

// CopyState is what has become of a copy.
type CopyState string

// The states of a copy. Nothing more comes after CopyDone, CopyFailed and CopyLost.
const (
	Copying    CopyState = "copying"
	CopyDone   CopyState = "protected"
	CopyNext   CopyState = "next"   // it has failed, and the cluster copies to the next backup: that one is to be followed
	CopyFailed CopyState = "failed" // and there is no next one: unprotect the guest, so that nothing half-done stays
	CopyLost   CopyState = "lost"   // the guest was lost before it was protected
)

// NextBackupWithin is for how long the cluster may have no next backup: it has one at once, or when the one it suspected is heard
// again.
const NextBackupWithin = 3 * time.Second

// WatchFirstCopy judges again and again what has become of the copy that had begun when the protection was as began.
func WatchFirstCopy(began core.Protection) func(ProtectionStatus) FirstCopy {
	var alone lasting
	return func(now ProtectionStatus) FirstCopy {
		c := FirstCopy{State: Copying, Guest: now}
		switch {
		case now.Phase == core.Protected:
			c.State = CopyDone
		case now.Phase == core.Off: // the order stands
			c.State = CopyDone
		case now.Phase == core.Lost:
			c.State, c.Cause = CopyLost, now.Reason
		case now.Phase == core.Recovering: // it was protected between two looks
		case now.Phase == core.Syncing && now.Generation == began.Generation:
			if now.Stats != nil {
				c.Percent = now.Stats.SyncPercent
			}
		default:
			c.Cause = cmp.Or(now.Refused[began.Backup], now.Reason)
			waited := alone.atLeast(NextBackupWithin, true)
			if began.Pinned == "" && now.Phase == core.Syncing {
				c.State = CopyNext
			} else if began.Pinned != "" || waited {
				c.State = CopyFailed
			}
		}
		c.AsOf = digest(c.State, c.Percent)
		return c
	}
}
