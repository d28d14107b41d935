package chaos

import (
	"fmt"
	"io"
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

// Write prints the plan as text.
func (p Plan) Write(w io.Writer, o Options) {
	if p.Unwell != "" {
		fmt.Fprintf(w, "It is not safe to inject faults now: %s\n\n", p.Unwell)
	}
	if len(p.Steps) > 0 {
		fmt.Fprintf(w, "These faults would be injected one at a time, each after the cluster has recovered, "+
			"for %s (seed %d):\n", span(o.For), o.Seed)
	} else {
		fmt.Fprintln(w, "No fault would be injected.")
	}
	for _, s := range p.Steps {
		fmt.Fprintf(w, "  %-60s  %s\n", s, s.What)
	}
	writeSkipped(w, p.Left)
	fmt.Fprintln(w, "\nWhat could go wrong:")
	for _, risk := range p.Risks {
		fmt.Fprintln(w, " ", strings.ReplaceAll(risk, "\n", " "))
	}
}
