package chaos

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// This file has the rules for the fault that disconnects a host from the guests' networks.

func (s Step) cutsGuestNetwork() bool { return s.fault.Part == catalogue.PartNetwork }

// distrustedNetwork returns a host on which a guest network is faulty or has only just recovered, or "". hamgr would
// not move a guest there, and would regard another cut on that host as a flapping cable.
func (v view) distrustedNetwork(guests []string) string {
	distrusted := func(r core.PartRecord) bool {
		onProbation := func(guest string) bool { return time.Now().Before(r.ProbationEnds(guest)) }
		return r.Kind == core.NetworkPart && (r.Health.Faulty() || slices.ContainsFunc(guests, onProbation))
	}
	for _, n := range v.Nodes {
		if slices.ContainsFunc(v.Parts[n.Name], distrusted) {
			return n.Name
		}
	}
	return ""
}

// refuseNetworkCut returns why the guests could not escape the loss of their network, or nil.
func (v view) refuseNetworkCut(s Step, o Options) *refusal {
	for _, p := range v.Protections {
		if p.Function && p.Primary == s.Host {
			return &refusal{Why: p.Domain + " is a network function, and would not leave the host"}
		}
	}
	if !slices.ContainsFunc(v.Parts[s.Host], func(r core.PartRecord) bool { return r.Kind == core.NetworkPart }) {
		return &refusal{
			Why:  "this host does not report the health of a guest network",
			Help: "if you are upgrading hamgr, finish that first",
		}
	}
	if host := v.distrustedNetwork(o.Guests); host != "" {
		return &refusal{Why: "a guest network on " + host + " has failed recently"}
	}
	return nil
}
