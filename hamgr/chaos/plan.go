package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// Options of a campaign.
type Options struct {
	Guests   []string          // that may suffer
	Probes   map[string]string // where each of them is asked
	For      time.Duration     // after that no other failure begins
	Patience time.Duration     // until when after a failure all must be well again
	Seed     uint64            // of the order, and of how long failures last
	Only     []string          // names of failures; empty: all
	Power    string            // Sysrq, or a command that takes {}'s power away and gives it back; empty: hosts keep their power
	Here     string            // the node on which the command runs
}

// Sysrq has a host boot at once by itself.
const Sysrq = "sysrq"

const powerCut = "power-cut"

// Step is one failure.
type Step struct {
	Fault string         `json:"fault"`
	What  string         `json:"what"`
	Guest string         `json:"guest"` // to which it is done, or whose host it is
	On    catalogue.Role `json:"on"`
	Host  string         `json:"host,omitempty"` // as things stand
	Lasts time.Duration  `json:"lasts_ns,omitempty"`

	fault catalogue.Fault
}

// leaves says that the host is not heard of meanwhile.
func (s Step) leaves() bool { return s.fault.Then != "" || s.fault.Vars["at"] != "" }

// byCommand says that the host has no part in it.
func (s Step) byCommand(o Options) bool { return s.Fault == powerCut && o.Power != Sysrq }

func (s Step) String() string {
	text := s.Fault + " on " + s.Host
	if s.fault.Guest {
		text += ", " + s.Guest
	}
	if s.Lasts > 0 {
		text += fmt.Sprintf(", for %.1f s", s.Lasts.Seconds())
	}
	return text
}

// Names are those of all failures.
func Names() (names []string) {
	all, _ := catalogue.ForUsers() // a test reads it, too
	for _, f := range all {
		names = append(names, f.Name)
	}
	return names
}

// known are the failures that there are for these options.
func (o Options) known() (list []catalogue.Fault, err error) {
	all, err := catalogue.ForUsers()
	if err != nil {
		return nil, err
	}
	names := Names()
	for _, f := range all {
		if (len(o.Only) == 0 || slices.Contains(o.Only, f.Name)) && (f.Name != powerCut || o.Power != "") {
			list = append(list, f)
		}
	}
	for _, name := range o.Only {
		switch {
		case !slices.Contains(names, name):
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "available faults: "+strings.Join(names, ", "), "unknown fault %q", name)
		case name == powerCut && o.Power == "":
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "pass --power too", "power faults are disabled")
		}
	}
	return list, nil
}

// deck has each failure once for each role of a host and each guest, in a random order; but those of guests' own hosts come first, as they prove
// the most.
func deck(faults []catalogue.Fault, o Options, random *rand.Rand) (list []Step) {
	for _, f := range faults {
		for _, on := range f.On {
			for _, guest := range o.Guests {
				list = append(list, Step{Fault: f.Name, What: f.What, Guest: guest, On: on, Lasts: f.Lasting(random), fault: f})
			}
		}
	}
	random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	rest := []catalogue.Role{catalogue.Backup, catalogue.Other}
	slices.SortStableFunc(list, func(a, b Step) int { return slices.Index(rest, a.On) - slices.Index(rest, b.On) })
	return list
}

// at is the step with the host that it is about now.
func (s Step) at(v view) Step {
	p, err := v.Guest(s.Guest)
	if err != nil {
		return s
	}
	switch s.On {
	case catalogue.Primary:
		s.Host = p.Primary
	case catalogue.Backup:
		s.Host = p.Backup
	default:
		for _, n := range v.Nodes {
			if n.Name != p.Primary && n.Name != p.Backup && !n.Witness {
				s.Host = n.Name
			}
		}
	}
	return s
}

// Skipped is a step that was left out, or would be.
type Skipped struct {
	Step
	refusal
}

// Plan is what a campaign would do as things stand. Later failures depend on where the guests are by then.
type Plan struct {
	Unwell string    `json:"unwell,omitempty"` // why nothing may fail at the moment
	Steps  []Step    `json:"steps"`
	Left   []Skipped `json:"left_out"`
	Risks  []string  `json:"risks"` // what could go wrong
}

// plan sorts a deck into what may be done now and what may not.
func (v view) plan(steps []Step, o Options) Plan {
	p := Plan{Unwell: v.unwell(o.Guests), Steps: []Step{}, Left: []Skipped{}, Risks: v.risks(o.Guests)}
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
	return p
}

// risks are what could go wrong with guests.
func (v view) risks(guests []string) []string {
	list := []string{"After most faults, a guest has no replica for a while. If its host really fails during that time, the guest's memory is lost."}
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
