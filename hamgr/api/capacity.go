package api

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// maxRivals limits the other guests about which the hosts are asked before a guest is protected.
	maxRivals = 16
	// likelyHosts is how many hosts are asked about each guest, unless one of them refuses it.
	likelyHosts = 4
	// capacityTimeout leaves the request time to commit, even if a host has already delayed its placement.
	capacityTimeout = 3 * time.Second
)

// checkCapacity refuses a new protection after which a host failure would leave guests without a replica. shortages are
// those that it causes if every host can run every guest. Free memory only counts on hosts that can, so the likely hosts
// of the next replicas are asked about the new guest and its rivals.
func (s *Server) checkCapacity(ctx context.Context, st core.State, p core.Protection, shortages []core.Shortage) error {
	if p.Backup != "" {
		ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
		defer cancel()
		v, next := s.View(), map[string][]string{}
		next[p.Domain] = nextBackups(st, v, p)
		guests := map[string]core.Protection{p.Domain: p}
		for _, rival := range rivals(st, v, p, next[p.Domain]) {
			guests[rival.Domain], next[rival.Domain] = rival, nextBackups(st, v, rival)
		}

		q := s.newInquiry(st, func(name string) (core.Protection, bool) { g, ok := guests[name]; return g, ok })
		if q.ask(ctx, next); q.has(refused) {
			shortages = core.NewShortagesOnHosts(st, q.view(v, nil), p)
		}
	}
	if len(shortages) == 0 {
		return nil
	}
	return apiv1.Failure(apiv1.CodeNoRoom,
		"add memory or a host, or protect a guest in mode restart, whose replica takes no memory",
		"%s", strings.Join(texts(shortages), "; "))
}

// nextBackups returns the few hosts that the leader would ask first if the guest needed another backup host.
func nextBackups(st core.State, v core.View, p core.Protection) (hosts []string) {
	v.Unfit = func(_ core.Protection, host string) (why string, known bool) {
		if host == p.Backup {
			return "it has the replica", true
		}
		if len(hosts) < likelyHosts {
			hosts = append(hosts, host)
		}
		return "", false
	}
	core.ChooseBackup(st, v, p)
	return hosts
}

// rivals returns the largest guests whose next replicas could lack the memory that p takes on its backup host, or on
// one of its next ones. If these hosts have enough for all guests of a failed host, p does not affect those guests.
func rivals(st core.State, v core.View, p core.Protection, next []string) (list []core.Protection) {
	if p.Mode == core.ModeRestart {
		return nil
	}
	least := uint64(math.MaxUint64)
	for _, host := range append(next, p.Backup) {
		if free, known := v.MemoryFree[host]; known {
			least = min(least, free)
		}
	}

	var names []string
	demand := map[string]uint64{} // by host: the memory of the replicas that its failure would make necessary
	for name, g := range st.Protections {
		if g.Phase == core.Protected && g.Pinned == "" && g.Mode != core.ModeRestart {
			names = append(names, name)
			demand[g.Primary] += g.Memory
			demand[g.Backup] += g.Memory
		}
	}
	for _, name := range names {
		g := st.Protections[name]
		if needed := max(demand[g.Primary], demand[g.Backup]) + p.Memory; needed+needed/8 > least { // A replica takes 9/8.
			list = append(list, g)
		}
	}
	slices.SortFunc(list, func(a, b core.Protection) int {
		return cmp.Or(cmp.Compare(b.Memory, a.Memory), cmp.Compare(a.Domain, b.Domain))
	})
	return list[:min(len(list), maxRivals)]
}
