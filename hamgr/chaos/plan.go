package chaos

import (
	"fmt"
	"slices"
	"strings"
)

// Skipped is a step that is unsafe or impossible, with the reason.
type Skipped struct {
	Step
	refusal
}

// Plan lists what a campaign would do in the current state. The actual hosts may differ, because faults move the
// guests.
type Plan struct {
	Unwell string    `json:"unwell,omitempty"` // why no fault is safe at present
	Steps  []Step    `json:"steps"`
	Left   []Skipped `json:"left_out"`
	Risks  []string  `json:"risks"` // what could go wrong
}

// plan divides the steps into safe and skipped ones, and removes duplicates.
func (v view) plan(steps []Step, o Options) Plan {
	p := Plan{Unwell: v.unhealthy(o.Guests), Steps: []Step{}, Left: []Skipped{}, Risks: v.risks(o.Guests)}
	same := func(a Step) func(Step) bool {
		return func(b Step) bool {
			return a.Fault == b.Fault && a.Host == b.Host && (a.Guest == b.Guest || !a.fault.Guest)
		}
	}
	for _, s := range steps {
		s = s.at(v)
		if why := v.refuse(s, o); why == nil {
			if !slices.ContainsFunc(p.Steps, same(s)) {
				p.Steps = append(p.Steps, s)
			}
		} else if !slices.ContainsFunc(p.Left, func(x Skipped) bool { return same(s)(x.Step) }) {
			p.Left = append(p.Left, Skipped{s, *why})
		}
	}
	p.Risks = append(p.Risks, v.networkRisks(p.Steps)...)
	return p
}

// risks describes what could go wrong with the guests during a campaign.
func (v view) risks(guests []string) []string {
	list := []string{"After most faults, a guest has no replica for a while. " +
		"If its host really fails during that time, the guest's memory is lost."}
	for _, name := range guests {
		p, err := v.Guest(name)
		if err != nil {
			continue
		}
		for _, d := range v.deaths[p.Primary] {
			if d.Domain == name {
				list = append(list, fmt.Sprintf("%s, if its host fails: %s.", name, d.Outcome))
			}
		}
		for _, remark := range p.Remarks() {
			list = append(list, remark+".")
		}
	}
	return list
}

// networkRisks names everything that the steps would disconnect.
func (v view) networkRisks(steps []Step) (list []string) {
	for _, n := range v.Nodes {
		i := slices.IndexFunc(steps, func(s Step) bool { return s.cutsGuestNetwork() && s.Host == n.Name })
		if i < 0 {
			continue
		}
		text := fmt.Sprintf("%s on %s affects %s. The guests that run there are unreachable until they have moved, "+
			"and the replicas there may be rebuilt elsewhere.",
			steps[i].Fault, n.Name, strings.Join(v.hosts[n.Name].Guests, ", "))
		if n.Second != "" {
			text += fmt.Sprintf(" If the host's second address, %s, is on a bridge with guests, all of its addresses "+
				"on that bridge are disconnected too.", n.Second)
		}
		list = append(list, text)
	}
	return list
}
