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

// Options configures a campaign.
type Options struct {
	Guests   []string          // the guests that faults may affect
	Probes   map[string]string // by guest: the URL of its service
	For      time.Duration     // no new fault starts after this time
	Patience time.Duration     // how long the cluster may take to recover from a fault
	Seed     uint64            // determines the order and the duration of the faults
	Only     []string          // the names of the faults to use; empty means all
	Power    string            // Sysrq, or a command that power-cycles the host {}; empty disables power faults
	Here     string            // the node on which the command runs
}

// Sysrq is the value of Options.Power with which a host resets itself immediately.
const Sysrq = "sysrq"

const powerCut = "power-cut"

// Step is one fault of a campaign.
type Step struct {
	Fault string         `json:"fault"`
	What  string         `json:"what"`
	Guest string         `json:"guest"` // the guest that the fault targets, directly or through a host
	On    catalogue.Role `json:"on"`
	Host  string         `json:"host,omitempty"` // the host that currently has the role On
	Lasts time.Duration  `json:"lasts_ns,omitempty"`

	fault catalogue.Fault
}

// disconnects reports whether the host is unreachable during the fault.
func (s Step) disconnects() bool {
	return s.fault.Then != "" || s.fault.Vars["at"] != "" || s.cutsGuestNetwork()
}

// byCommand reports whether the user's power command injects the fault, rather than the host.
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

// Names returns the names of all faults.
func Names() (names []string) {
	all, _ := catalogue.ForUsers() // a test verifies that the catalogue loads
	for _, f := range all {
		names = append(names, f.Name)
	}
	return names
}

// selectedFaults returns the faults that the options enable.
func (o Options) selectedFaults() (list []catalogue.Fault, err error) {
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
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "available faults: "+strings.Join(names, ", "),
				"unknown fault %q", name)
		case name == powerCut && o.Power == "":
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "pass --power too", "power faults are disabled")
		}
	}
	return list, nil
}

// deck returns one step for each fault, host role and guest, in random order. Faults on the guests' primaries come
// first, because they test the most.
func deck(faults []catalogue.Fault, o Options, random *rand.Rand) (list []Step) {
	for _, f := range faults {
		for _, on := range f.On {
			for _, guest := range o.Guests {
				list = append(list, Step{
					Fault: f.Name, What: f.What, Guest: guest, On: on, Lasts: f.RandomDuration(random), fault: f,
				})
			}
		}
	}
	random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	rest := []catalogue.Role{catalogue.Backup, catalogue.Other}
	slices.SortStableFunc(list, func(a, b Step) int { return slices.Index(rest, a.On) - slices.Index(rest, b.On) })
	return list
}

// at returns the step with the host that currently has its role.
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
