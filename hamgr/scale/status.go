package scale

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

func (s server) list(*http.Request, json.RawMessage) (any, error) {
	st := s.State()
	return s.status(st, slices.Sorted(maps.Keys(st.ScaleGroups))...), nil
}

func (s server) get(r *http.Request, _ json.RawMessage) (any, error) {
	g, err := s.groupOf(r)
	return s.statusUnless(g.Name, err)
}

// statusUnless returns the status of a group, or err if that is not nil.
func (s server) statusUnless(name string, err error) (apiv1.ScaleGroup, error) {
	if err != nil {
		return apiv1.ScaleGroup{}, err
	}
	return s.status(s.State(), name)[0], nil
}

// status describes groups, with statistics from their members' hosts. Those of a host that does not reply in time are
// omitted.
func (s server) status(st core.State, names ...string) []apiv1.ScaleGroup {
	var on []string
	for _, name := range names {
		for _, m := range st.ScaleGroups[name].Members {
			on = append(on, st.MemberNode(m))
		}
	}
	stats := hosts.Ask(s.Reached(st, on), func(host string) (map[string]apiv1.ScaleStats, error) {
		return s.Host(host).ScaleStats(), nil
	})
	out := []apiv1.ScaleGroup{}
	for _, name := range names {
		out = append(out, describe(st, st.ScaleGroups[name], stats))
	}
	return out
}

// describe builds a group's status from stats, which is indexed by host and guest. New flows arrive at the visible
// member's host, so the shares come from that host's tables. These briefly lag behind the cluster state.
func describe(st core.State, g core.ScaleGroup, stats map[string]map[string]apiv1.ScaleStats) apiv1.ScaleGroup {
	out := apiv1.ScaleGroup{ScaleGroup: g, Waits: g.Waits(time.Now())}
	slots, heard := g.Slots, g.Members[g.Heard]
	if x := stats[st.MemberNode(heard)][heard.Domain]; len(x.Slots) == len(g.Slots) {
		slots = x.Slots
	}
	if out.Waits == "" && !slices.Equal(slots, g.Slots) {
		out.Waits = st.MemberNode(heard) + " has not applied the change yet"
	}

	for i, m := range g.Members {
		m.Node = st.MemberNode(m)
		one := apiv1.ScaleMember{ScaleMember: m}
		for slot, owner := range slots {
			if owner == i {
				one.Share += 100
				one.Draining = one.Draining && g.Slots[slot] == i // not while it still receives new flows
			}
		}
		one.Share /= core.ScaleSlots
		if x, ok := stats[m.Node][m.Domain]; ok && m.Phase != core.MemberOff {
			one.Stats = &x
		}
		out.Members = append(out.Members, one)
	}

	return out
}
