package core

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/shell"
)

// In mode Boot the replica is the guest's disks, and its memory does not count. So whoever has the newest disks can start the guest.

// Copies is what a replica begins with, in words for people.
func (m Mode) Copies() string {
	if m == Boot {
		return "disks"
	}
	return "memory"
}

// replicaID names what a replica on the node ends with: its hamgr. In mode Boot the replica is in files, which a hamgr that is started again
// finds. When the host has booted, some of what was in them may be lost.
func (n Node) replicaID(m Mode) string {
	if m == Boot && n.Boot != "" {
		return n.Boot
	}
	return n.RunID
}

func noDisks(domain string) error {
	return fmt.Errorf("%w: %q has no disk from which it could be booted elsewhere", ErrBadCommand, domain)
}

// changeReplica changes between mode Boot and another. The new replica is of another kind, and begins with the disks of the old one.
func (p *Protection) changeReplica(s State, c Command) error {
	switch {
	case c.Mode == Boot && !p.Disks:
		return noDisks(p.Domain)
	case c.Kind != WantMode:
		return fmt.Errorf("%w: %q is to go to mode %q, not to %q", ErrStaleGeneration, p.Domain, p.WantedMode, c.Mode)
	case p.Phase == Recovering || p.Phase == Lost:
		return fmt.Errorf("%w: %q is %s; its mode can be changed when it runs again", ErrWrongPhase, p.Domain, p.Phase)
	case p.Phase != Solo:
		_, _ = goSolo(s, p, Command{Time: c.Time}) // blames nobody, and does not fail
		p.Generation++
		p.Phase, p.Since, p.Reason = Solo, c.Time, "it gets a replica of another kind"
		p.clearForeign()
	}
	p.Mode, p.WantedMode, p.Spare = c.Mode, "", Spare{}
	return nil
}

// Spare is an older copy of a guest's disks that is whole (mode Boot): a replica that was lost, or the disks on the host from which the guest has
// moved. What the guest has told anybody since may not be in it. So no decision starts the guest from there, only somebody's order.
//
// A replica from which the guest did not boot after a failover lacks nothing until the guest runs again: its host boots it when it can.
type Spare struct {
	Node string    `json:"node"`
	Of   time.Time `json:"of"`            // it has all that anybody was told until then
	Ran  bool      `json:"ran,omitempty"` // the guest has run from it

	NotBooted string `json:"not_booted,omitempty"` // why the guest did not boot from it after a failover; empty: it is older than what was lost
}

// keepSpare is for a guest that loses its replica. What was told until now is in that: its output has waited for it.
func (p *Protection) keepSpare(s State, c Command) {
	if was := s.Protections[p.Domain]; was.Phase == Protected && was.Mode == Boot && !s.replicaGone(was) {
		p.Spare = Spare{Node: was.Backup, Of: c.Time}
	}
}

// bootSpare starts a lost guest from its older copy, as somebody has ordered who takes its last host for switched off. The newer disks there stay as
// they are, and the guest is given back should it not start.
func bootSpare(s State, p *Protection, c Command) (Event, error) {
	former := p.Former
	if c.Spare != nil && former == c.Backup { // its own disks are all that is left there
		former = ""
	}
	switch _, known := s.Nodes[c.Backup]; {
	case !known:
		return Event{}, unknownNode(c.Backup)
	case p.Spare.Node == "" || p.Spare.Node != c.Backup || p.Spare.Node == p.Primary:
		return Event{}, fmt.Errorf("%w: %q has no older copy on %q", ErrWrongPhase, p.Domain, c.Backup)
	case former != "":
		return Event{}, fmt.Errorf("%w: %s may have its copy of %q still, and is to go on with that", ErrWrongPhase, former, p.Domain)
	}
	p.Former = p.giveTo(p.Spare.Node)
	p.forgetRefusals()
	p.Stopped, p.NotStarted, p.Booted = false, false, false
	return Event{Node: p.Former, Target: p.Primary}, nil
}

// leaveSpare is for a guest that leaves a host, with its disks there.
func (p *Protection) leaveSpare(host string, c Command) {
	if p.Spare = (Spare{}); p.Mode == Boot {
		p.Spare = Spare{Node: host, Of: c.Time, Ran: true}
	}
}

// BootsSpare says that node is to boot the guest from its older copy.
func (p Protection) BootsSpare(node string) bool {
	return p.Phase == Recovering && p.Primary == node && p.Spare.Node == node && !p.ColdStart
}

// BootedSpare says from what the guest was booted, in words for people.
func (p Protection) BootedSpare() string {
	if p.Spare.NotBooted != "" {
		return "booted from its disks, which have all that it had acknowledged"
	}
	return fmt.Sprintf("booted from its disks as of %s, without what was written since; the newer disks are on %s", moment(p.Spare.Of), p.Former)
}

// spareGone notes that the older copy on a node cannot be booted any more.
func spareGone(s *State, c Command) (Event, bool, error) {
	p, err := current(*s, c)
	if err != nil || c.Backup == "" || p.Spare.Node != c.Backup {
		return Event{}, false, err
	}
	p.Spare = Spare{}
	s.Protections = with(s.Protections, p.Domain, p)
	return Event{Domain: p.Domain, Node: c.Backup, Generation: p.Generation}, true, nil
}

// spareFound notes a copy that a host has found. The newest counts.
func spareFound(s *State, c Command) (Event, bool, error) {
	p, err := current(*s, c)
	switch {
	case err != nil:
		return Event{}, false, err
	case c.Spare == nil || p.Phase != Lost:
		return Event{}, false, fmt.Errorf("%w: %s of %q, which is %s", ErrWrongPhase, c.Kind, c.Domain, p.Phase)
	case !p.LacksSpare(*c.Spare):
		return Event{}, false, nil
	}
	again := p.Spare.Node == c.Spare.Node // only the reason is another one
	p.Spare = *c.Spare
	s.Protections = with(s.Protections, p.Domain, p)
	return Event{Domain: p.Domain, Node: p.Spare.Node, Generation: p.Generation}, !again, nil
}

// LacksSpare says that the cluster does not know of a copy from which the lost guest could be started, or only of older ones.
func (p Protection) LacksSpare(found Spare) bool {
	return p.Phase == Lost && found.Node != p.Primary && (p.Former == "" || p.Former == found.Node) &&
		(p.Spare.Node == "" || p.Spare.Node == found.Node && p.Spare.NotBooted != found.NotBooted || p.Spare.NotBooted == "" && found.Of.After(p.Spare.Of))
}

// Left is when a lost guest left a host, where its disks are as they were then. Zero: it was never there, or too long ago.
func (s State) Left(p Protection, host string) time.Time {
	if p.Former == host {
		return p.Since
	}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind == FailOver && e.Domain == p.Domain && e.Node == host {
			return e.Time
		}
	}
	return time.Time{}
}

// NotBooted is the copy that stays on the primary of a guest which did not boot there; nil: it is known already, or older than another.
func (p Protection) NotBooted(why string) *Spare {
	if p.Mode != Boot || p.Phase != Recovering || p.ColdStart || p.BootsSpare(p.Primary) && p.Spare.NotBooted == "" {
		return nil
	}
	of := p.Since
	if p.BootsSpare(p.Primary) {
		of = p.Spare.Of
	}
	return &Spare{Node: p.Primary, Of: of, NotBooted: why}
}

// SpareAdvice says of a lost guest from what it could be started, in words for people; empty: from nothing.
func (p Protection) SpareAdvice() string {
	if p.Phase != Lost || p.Spare.Node == "" || p.Spare.Node == p.Primary || p.Former != "" && p.Former != p.Spare.Node {
		return ""
	}
	if p.Spare.NotBooted != "" {
		return fmt.Sprintf("%s has all of its disks, and could not boot it: %s. It is booted there when that is repaired; hamgr start %s tries it at once",
			p.Spare.Node, p.Spare.NotBooted, shell.Arg(p.Domain))
	}
	return fmt.Sprintf("%s has its disks as of %s; if %s is off and cannot be back soon, hamgr start --lose-newer-writes %s starts it from them, without what was written since",
		p.Spare.Node, moment(p.Spare.Of), p.Primary, shell.Arg(p.Domain))
}
