package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// A failback is the automatic return of a guest to the host that it has left for a clean shutdown, if that is its
// preferred host or has its own images. This file records failbacks, and failbackdecide.go carries them out.
//
//	         Command.Displaced           Command.Failback           protected on that host
//	none ----------------------> pending ----------------> started ------------------------> none
//	                                | ^                     |   |
//	                                | +--another shutdown---+   | the move ends early
//	                                v                           |
//	                            cancelled <---------------------+
//
// Apply cancels a failback itself, so that no leader can miss a drain, a failure or an operator's move. The leader then
// records the reason in an event.

// failbackLevel is the first level with failbacks.
const failbackLevel = 15

// Failback describes a guest's automatic return after a shutdown of its host. It is zero if there is none.
type Failback struct {
	Host     string `json:"host"`               // the host that it has left
	Started  bool   `json:"started,omitempty"`  // the guest is moving there, or has no new replica yet
	WhyNot   string `json:"why_not,omitempty"`  // why the return was cancelled
	Reported bool   `json:"reported,omitempty"` // an event has recorded WhyNot
}

func (f Failback) pending() bool { return f.Host != "" && f.WhyNot == "" }

// cancel keeps the first reason.
func (f *Failback) cancel(why string) { f.WhyNot = cmp.Or(f.WhyNot, why) }

// FailbackNote describes the guest's failback in a clause without a subject, or returns "". due is the Node.FailbackAt
// of Failback.Host.
func (p Protection) FailbackNote(due time.Time) string {
	switch f := p.Failback; {
	case f.Host == "", f.Host == p.Primary:
		return ""
	case f.WhyNot != "":
		return fmt.Sprintf("does not return to %s automatically, because %s; run hamgr balance %s to move it",
			f.Host, f.WhyNot, shell.Arg(p.Domain))
	case f.Started:
		return "is returning to " + f.Host
	case due.IsZero():
		return fmt.Sprintf("will return to %s when that host is back and has stayed healthy", f.Host)
	}
	return fmt.Sprintf("will return to %s after %s, when no other planned work runs", p.Failback.Host, moment(due))
}

// checkFailback refuses a step of a failback that another command has overtaken.
func (s State) checkFailback(c Command) error {
	f := s.Protections[c.Domain].Failback
	if !c.Failback || f.Started {
		return nil
	}
	if !f.pending() || !c.requestsMove() {
		return fmt.Errorf("%w: %q is not returning to its preferred host", ErrWrongPhase, c.Domain)
	}
	for name, other := range s.Protections {
		if other.Failback.Started {
			return fmt.Errorf("%w: %q returns to its preferred host first", ErrWrongPhase, name)
		}
	}
	return nil
}

func (c Command) requestsMove() bool {
	return slices.Contains([]Kind{Move, MoveTo, MoveOff}, c.Kind) || c.Planned && (c.Kind == Seed || c.Kind == CopyOff)
}

// scheduleFailbacks applies FailbackScheduled and FailbackPostponed. It ignores a decision about an earlier daemon.
func scheduleFailbacks(s *State, c Command) (Event, bool, error) {
	if c.Node == nil {
		return Event{}, false, fmt.Errorf("%w: %s lacks a node", ErrBadCommand, c.Kind)
	}
	n, known := s.Nodes[c.Node.Name]
	if !known || n.RunID != c.Node.RunID || n.Leaving || n.FailbackAt.Equal(c.Node.FailbackAt) {
		return Event{}, false, nil
	}
	n.FailbackAt = c.Node.FailbackAt
	s.Nodes = with(s.Nodes, n.Name, n)
	return Event{Node: n.Name}, true, nil
}

// skipFailback applies FailbackSkipped.
func skipFailback(_ *State, p *Protection, c Command) (Event, bool, error) {
	if !p.Failback.isQueued() {
		return Event{}, false, nil
	}
	p.Failback.cancel(cmp.Or(c.Cause, "it cannot move"))
	p.Failback.Reported = true
	return Event{Node: p.Primary, Target: p.Failback.Host}, true, nil
}

// isQueued reports whether the leader has yet to start the failback, or to report its cancellation.
func (f Failback) isQueued() bool { return f.Host != "" && !f.Started && !f.Reported }

// trackFailbacks updates s, which is the result of applying c to before.
func (s *State) trackFailbacks(before State, c Command) {
	if c.Report != nil {
		s.cancelFailbacksTo(before.Nodes[c.Report.Host], s.Nodes[c.Report.Host])
	}
	if c.Node != nil {
		s.cancelFailbacksTo(before.Nodes[c.Node.Name], s.Nodes[c.Node.Name])
	}
	if c.Kind == RegisterNode && c.Node.Level() < failbackLevel { // That node could not follow them.
		s.changeFailbacks(func(f *Failback) { *f = Failback{} })
	}

	p := s.Protections[c.Domain]
	if next := p.failbackAfter(c, before); next != p.Failback {
		if p.Failback.Started && p.moveNeedsReboot() { // A failback is automatic, so it never reboots a guest.
			p.NeedsReboot, p.Move = "", PendingMove{}
		}
		p.Failback = next
		s.put(p)
	}
}

// cancelFailbacksTo cancels the failbacks to a host if a command has changed it in any other way than a clean reboot or
// a restart of its daemon does.
func (s *State) cancelFailbacksTo(was, is Node) {
	var why string
	switch restarted := is.RunID != was.RunID; {
	case was == is, was.Name == "":
		return
	case is.Name == "":
		why = was.Name + " was removed"
	case is.Drained, is.Leaving && !is.Stopping, was.Leaving && !is.Leaving && !restarted:
		why = was.Name + " was drained"
	case restarted && !was.Leaving && !was.Restarting:
		why = was.Name + " or its daemon has failed since the shutdown"
	default:
		return
	}
	s.changeFailbacks(func(f *Failback) {
		if f.Host == was.Name {
			f.cancel(why)
		}
	})
}

func (s *State) changeFailbacks(change func(*Failback)) {
	for _, p := range s.Protections {
		was := p.Failback
		if change(&p.Failback); p.Failback != was {
			s.put(p)
		}
	}
}

// failbackAfter returns the failback of a guest to which c has just been applied.
func (p Protection) failbackAfter(c Command, before State) Failback {
	f, was := p.Failback, before.Protections[c.Domain]
	displaced := c.Displaced && before.Nodes[p.Primary].onlyShutsDown() // It may have been drained since the decision.
	switch {
	case displaced && !f.pending():
		return Failback{Host: p.Primary}
	case f.Host == "":
		return f
	case displaced:
		f.Started = false
	case c.requestsMove() && c.Failback:
		f.Started = true
	case c.requestsMove() && cmp.Or(c.Backup, p.Backup) == f.Host:
		return Failback{}
	case c.requestsMove():
		f.Started = false
		f.cancel("it was moved for another reason " + c.inBrackets())
	case p.Primary == f.Host:
		if arriving := f.Started && p.in(Recovering, Solo, Syncing); !arriving && !p.Moving {
			return Failback{}
		}
	case p.Primary != was.Primary && c.isFailure() && !before.Nodes[was.Primary].Stopping:
		f.Started = false
		f.cancel("it has left " + was.Primary + " without a planned move " + c.inBrackets())
	case f.Started && !p.Moving && p.Destination == "" && !p.Transfer.Requested:
		f.Started = false
		stopping := func(host string) bool { return before.Nodes[host].Stopping }
		if !slices.ContainsFunc([]string{was.Primary, was.Backup, f.Host}, stopping) {
			f.cancel("its move did not complete " + c.inBrackets())
		}
	}

	if c.movesDisks() {
		f.cancel("its disks were moved on " + p.Primary)
	}
	if home := p.HomeHost(); home != f.Host {
		if home != was.HomeHost() {
			f.cancel("its preferred host has changed")
		}
		if f.Reported { // hamgr balance would not move it there.
			return Failback{}
		}
	}
	return f
}

// movesDisks reports whether c records that an operator has given the guest new own images.
func (c Command) movesDisks() bool {
	for _, o := range c.Origins {
		if o.MovedFrom != "" {
			return true
		}
	}
	return false
}

func (n Node) onlyShutsDown() bool { return n.Stopping && !n.Drained }

// isFailure reports whether a command that changes a guest's primary neither completes a move nor takes one back.
func (c Command) isFailure() bool { return !c.Planned && c.Kind != GiveBack }

func (c Command) inBrackets() string {
	return "(" + strings.TrimSuffix(string(c.Kind)+": "+c.Cause, ": ") + ")"
}
