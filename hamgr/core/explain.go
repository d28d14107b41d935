package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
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

	// Wait has the code and the facts of Next, if a failover, a start or a new replica is delayed.
	Wait Wait `json:"wait,omitzero"`

	// Problems lists what is wrong with the guest, with advice. The API adds it.
	Problems []string `json:"problems,omitempty"`

	Stale bool `json:"stale,omitempty"` // there is no leader, and this comes from the last known state

	next nextText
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
	s = s.WithoutRemovedHosts()
	p, ok := s.Protections[domain]
	if !ok {
		return Explanation{}, fmt.Errorf("%w: %q", ErrUnknownDomain, domain)
	}
	e := Explanation{Domain: domain, Phase: p.Phase, Since: p.Since, Because: s.Because(p), Events: []Event{}}
	e.next, e.Wait = nextStep(s, v, p)
	e.Next = e.next.String()
	if g, number, ok := s.MemberOf(p.UUID); ok {
		e.Scale = g.explain(number)
	}
	for _, x := range s.History() {
		if x.Domain == domain || e.Scale != "" && x.Target == domain {
			e.Events = append(e.Events, x)
		}
	}
	a := NewAgenda(s)
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		e.IfDead = append(e.IfDead, a.forecastFor(p, v, n))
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
	return cmp.Or(storedReasons[p.Reason], p.Reason)
}

// storedReasons rewords the texts that Apply itself writes into the state. Every version must store the same bytes, so
// these texts can only be changed for display.
var storedReasons = map[string]string{
	"it gets a replica of another kind": "the mode change requires a new replica",
}

// nextText has the parts of Explanation.Next.
type nextText struct {
	text   string   // what the leader does or waits for, or else the guest's state
	idle   bool     // the leader has no work for the guest
	faulty bool     // the guest needs attention
	said   []string // the obstacles and faults that text adds
}

func (n nextText) String() string {
	switch {
	case !n.idle:
		return n.text
	case n.faulty:
		return "it needs attention: " + n.text
	}
	return "nothing to do: " + n.text
}

// Concern is a reason why a guest needs attention. The remedy may be empty.
type Concern struct{ What, Remedy string }

// NextWith returns Next for a guest with these concerns, which only the status knows. They matter only if the leader has
// no work for the guest. e must be a result of Explain.
func (e Explanation) NextWith(concerns []Concern) string {
	n := e.next
	for _, c := range concerns {
		n.faulty = true
		if !n.idle || e.Phase == Off || slices.Contains(n.said, c.What) { // An off guest's text has its remedy.
			continue
		}
		if len(n.said) == 0 {
			n.text += but(c.What)
		} else {
			n.text += "; also, " + c.What
		}
		if c.Remedy != "" {
			n.text += "; " + c.Remedy
		}
		n.said = append(slices.Clip(n.said), c.What)
	}
	return n.String()
}

// nextStep puts the leader's decision about p and the guest's faults into words, and returns what delays the decision.
func nextStep(s State, v View, p Protection) (nextText, Wait) {
	next, w := leadersStep(s, v, p)
	primaryDown, _ := v.Dead(p.Primary)
	faults, advisesStart := p.ForAdvice(primaryDown).Faults(v.Now), next.idle && p.Phase == Off
	n := nextText{text: next.why(), idle: next.idle, faulty: len(faults) > 0 || advisesStart && p.MissingImage != ""}
	if pending := p.Power.describe(); pending != "" {
		n.text, n.said = n.text+but(pending), []string{pending}
	}
	faults = slices.DeleteFunc(faults, func(f Fault) bool { return advisesStart || f.Kind == next.names })
	n.text += but(describeFaults(faults))
	for _, f := range faults {
		n.said = append(n.said, f.Text)
	}
	if note := p.FailbackNote(s.Nodes[p.Failback.Host].FailbackAt); note != "" {
		n.text += "; it " + note
	}
	return n, w
}

// leadersStep returns the leader's decision about p, always with a reason, and what delays it.
func leadersStep(s State, v View, p Protection) (decision, Wait) {
	if v.Isolated {
		w := IsolatedWait(v.Self)
		return wait("%s", w.Why), w
	}
	d := decide(s, v, p.Domain)
	if i := slices.IndexFunc(d.out, func(c Command) bool { return c.Domain == p.Domain && !c.Kind.onlyReports() }); i >= 0 {
		veto := v.waitOf(p, decision{Command: d.out[i]})
		return wait("%s", doing(d.out[i], p)+but(veto.Why)), veto
	}
	w := v.waitOf(p, d.waitsFor)
	if vetoed := d.waitsFor.facts == nil && w.Code != ""; vetoed {
		return wait("a failover was requested%s", but(w.Why)), w
	}
	return d.waitsFor, w
}

// onlyReports is true for the decisions that record an event, and do nothing to the guest.
func (k Kind) onlyReports() bool { return k == Together || k == Apart || k == FailbackSkipped }

// moment is a time in words for people. Whoever shows them puts it into the zone of the reader, which this host
// does not know.
func moment(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func but(what string) string {
	if what == "" {
		return ""
	}
	return ", but " + what
}

// unfit are the nodes that could not be the next backup of a guest that has one.
func unfit(s State, v View, p Protection) (list []Unfit) {
	for _, n := range slices.Sorted(maps.Keys(s.Nodes)) {
		why, _ := v.unfit(p, n)
		if fault, failed := s.FailedPart(p, n); failed {
			why = fault.Describe(n)
		}
		if why != "" && n != p.Primary && n != p.Backup {
			list = append(list, Unfit{n, why})
		}
	}
	return list
}

func doing(c Command, p Protection) string {
	switch c.Kind {
	case FailOver:
		return fmt.Sprintf("fail over from %s to %s: %s", p.Primary, p.Backup, c.Cause)
	case BypassRevoked:
		return "buffer all of its traffic, so that it can fail over: " + c.Cause
	case BypassRestored:
		return "stop buffering its exempt traffic, because it stays on " + p.Primary
	case GiveBack:
		return fmt.Sprintf("resume its copy on %s: %s", p.Former, c.Cause)
	case GoSolo:
		return fmt.Sprintf("continue without %s: %s", p.Backup, c.Cause)
	case MarkLost:
		return "mark it as lost: " + c.Cause
	case Restart:
		return "restart it on " + c.Backup + " from a cold boot"
	case Start:
		return "start it on " + p.Primary + ": " + c.Cause
	case Move:
		return fmt.Sprintf("move it from %s to %s: %s", p.Primary, p.Backup, c.Cause)
	case MoveFailed:
		return "end its move to " + p.Backup + ": " + c.Cause
	case MoveCancelled:
		return "cancel its move to " + p.Destination + ": " + c.Cause
	case MoveOff:
		return "move it to " + c.Backup + " while it is off: " + c.Cause
	case MoveTo:
		return "move its replica to " + c.Backup + ": " + c.Cause
	case Seed:
		return "seed its disks on " + c.Backup + ": " + c.Cause
	case SeedCancelled:
		return "cancel the seed on " + c.Backup + ": " + c.Cause
	case Assign:
		return "copy its " + p.Mode.Copies() + " to " + c.Backup
	case CopyOff:
		return "copy its disks to " + c.Backup + " while it is off"
	case CopyOffCancelled:
		return "cancel the copy to " + c.Backup + ": " + c.Cause
	case Released:
		return "to give up its replica: " + c.Cause
	case CopySwitched, CopyChosen:
		return "to continue with the copy on " + c.Backup
	case Ask:
		if c.Planned {
			return "test-start it on " + c.Backup
		}
		return fmt.Sprintf("ask %s whether it can host the guest", c.Backup)
	}
	return string(c.Kind)
}

// explain describes a member's role in the group.
func (g ScaleGroup) explain(number int) string {
	m, gets := g.Members[number], 0
	for _, owner := range g.Slots {
		if owner == number {
			gets++
		}
	}
	text := fmt.Sprintf("it is in scale group %s, and receives %d%% of the new flows", g.Name, 100*gets/ScaleSlots)
	switch {
	case m.Leaving:
		return text + "; it will be shut down when its old flows have ended"
	case m.Draining:
		return text + "; it still serves old flows that would now go to other members"
	case number != g.Heard:
		return text + "; " + g.Members[g.Heard].Domain + " answers for the group's addresses"
	}
	return text
}
