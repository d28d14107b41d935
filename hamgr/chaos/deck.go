package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
)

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
