package core

import (
	"maps"
	"slices"
)

// This file enforces consent: the leader takes no step of planned work that would harm a guest more than was accepted.

// Hold describes a guest that a drain or a move leaves alone until an operator accepts more harm.
type Hold struct {
	Domain string `json:"domain"`
	Drain  string `json:"drain,omitempty"` // the drained host; empty if a move waits
	To     string `json:"to,omitempty"`    // the destination of that move
	Needs  Harm   `json:"needs"`           // the harm that has not been accepted
	Why    string `json:"why"`             // what would happen to the guest, and why
}

// Holds returns the guests that wait for consent, by name. A host that has not been asked yet counts as suitable.
func Holds(s State, v View) (list []Hold) {
	var d *decider
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		if len(s.Consents) == 0 && !p.Move.Limited {
			continue
		}
		if d == nil {
			d = newInspector(s, v)
		}
		if h, held := d.hold(p); held {
			list = append(list, h)
		}
	}
	return list
}

// hold returns the consent that the next step of planned work for a guest lacks.
func (d *decider) hold(p Protection) (h Hold, held bool) {
	if p.Phase != Protected || p.Moving || p.soloOrdered(d.view.Now) {
		return Hold{}, false
	}

	h = Hold{Domain: p.Domain, Drain: d.drainedHost(p)}
	switch {
	case p.Destination == p.Backup && h.Drain != p.Backup:
		h.Drain, h.To, h.Needs = "", p.Backup, d.moveNeeds(p)
	case h.Drain != "":
		h.Needs = d.drainNeeds(p, h.Drain)
	case p.moveNeedsReboot():
		h.To, h.Needs = p.Backup, d.moveNeeds(p)
	}
	if h.Needs == (Harm{}) {
		return Hold{}, false
	}
	h.Why = d.describeHarm(p, h.Needs)
	return h, true
}

// drainNeeds returns the harm beyond the drain's consent that the guest would suffer if it left a host now, or if its
// replica did.
func (d *decider) drainNeeds(p Protection, host string) Harm {
	accepted, limited := d.state.acceptedFor(p, host)
	if !limited {
		return Harm{}
	}
	d.reserveForGuestsUnderWay()
	next, _ := d.nextHost(p)
	harm := Harm{Sync: p.Phase == Protected, NoReplica: next == "", Reboot: host == p.Primary && p.NeedsReboot != ""}
	return harm.Beyond(accepted)
}

// reserveForGuestsUnderWay sets aside the capacity for the guests that are about to get a backup host. Another guest
// must not give up its replica because it counts on the same capacity.
func (d *decider) reserveForGuestsUnderWay() {
	if d.underWay {
		return
	}
	d.underWay = true

	var guests []string
	for name, p := range d.state.Protections {
		leaves := p.Moving && p.Seed.Host == "" && !d.host(p.Primary).Usable()
		waits := p.Phase == Recovering || p.Phase == Solo && within(refusalBackoff, p.Since, d.view.Now)
		if (leaves || waits) && !d.placement.reserved[name] {
			guests = append(guests, name)
		}
	}
	slices.Sort(guests)
	for _, name := range guests {
		d.placement.reserveLikely(d.state.Protections[name])
	}
}

// moveNeeds returns the harm beyond its consent that the handover of a requested move would do now.
func (d *decider) moveNeeds(p Protection) Harm {
	primary := d.host(p.Primary)
	if !p.Move.Limited || primary.failing() {
		return Harm{}
	}
	harm := Harm{Reboot: p.NeedsReboot != ""}
	if !primary.Usable() || p.Suspended { // Otherwise, the host that it leaves takes the next replica.
		next, _ := d.nextHost(p)
		harm.NoReplica = next == ""
	}
	return harm.Beyond(p.Move.Accepted)
}

// awaitConsent is the decision for a guest whose next step needs harm that has not been accepted.
func (d *decider) awaitConsent(p Protection, needs Harm) decision {
	return decision{why: func() string {
		return "it stays protected until an operator accepts that " + d.describeHarm(p, needs)
	}}
}

// handOver continues a requested move whose destination has the replica.
func (d *decider) handOver(p Protection) decision {
	if needs := d.moveNeeds(p); needs != (Harm{}) {
		return d.awaitConsent(p, needs)
	}
	cause := "move requested to " + p.Destination
	return propose(p, Command{Kind: Move, Cause: cause, Consent: p.Move.consent(), Failback: p.Failback.Started})
}
