package api

import (
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// guestMemory has the unprotected guests that were running when each host last answered this node. The cluster state
// has no record of those, so they would otherwise vanish with their host.
type guestMemory struct {
	mu     sync.Mutex
	byHost map[string][]apiv1.HostGuest
}

// update takes the answers of the hosts that have responded, and returns what it remembers of the others.
func (m *guestMemory) update(st core.State, answers map[string][]apiv1.HostGuest) []apiv1.HostGuest {
	fresh, runs := map[string][]apiv1.HostGuest{}, map[string]bool{}
	protected := func(g apiv1.HostGuest) bool { return st.Protections[g.Domain].UUID == g.UUID }
	for host, guests := range answers {
		for _, g := range guests {
			runs[g.UUID] = runs[g.UUID] || g.Running
			if g.LastKnown = true; g.Running && !protected(g) {
				fresh[host] = append(fresh[host], g)
			}
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	var remembered []apiv1.HostGuest
	for host := range st.Nodes {
		if _, answered := answers[host]; !answered {
			fresh[host] = slices.DeleteFunc(m.byHost[host], func(g apiv1.HostGuest) bool { return runs[g.UUID] || protected(g) })
			remembered = append(remembered, fresh[host]...)
		}
	}
	m.byHost = fresh
	return remembered
}
