package api

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// guests lists the guests of all hosts.
func (s *Server) guests(r *http.Request, _ json.RawMessage) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), othersTime)
	defer cancel()
	st := s.lastKnown()
	byHost := fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.HostGuest, error) {
		return s.host(host).Guests(ctx)
	})
	all := slices.Concat(slices.Collect(maps.Values(byHost))...)
	if remembered := s.guestsSeen.update(st, byHost); r.URL.Query().Has("last-known") {
		all = append(all, remembered...)
	}
	return withoutCopies(st, all), nil
}

// withoutCopies sorts and assesses the guests. It removes the copies of a protected guest on hosts
// other than its primary, and the inactive definitions of a guest that runs on another host.
func withoutCopies(st core.State, all []apiv1.HostGuest) []apiv1.HostGuest {
	runs := map[string]bool{}
	for _, g := range all {
		runs[g.UUID] = runs[g.UUID] || g.Running
	}
	list := []apiv1.HostGuest{}
	for _, g := range all {
		p, named := st.Protections[g.Domain]
		g.Protected = named && p.UUID == g.UUID
		protectedElsewhere := g.Protected && p.Primary != g.Node
		runsElsewhere := !g.Protected && !g.Running && runs[g.UUID]
		if protectedElsewhere || runsElsewhere {
			continue
		}
		if e := st.Ended[g.Domain]; e.Autostart && e.Primary == g.Node && e.UUID == g.UUID {
			g.Autostart = nil // Its host is about to enable it again.
		}
		g.Assess()
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b apiv1.HostGuest) int {
		return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.Node, b.Node))
	})
	return list
}
