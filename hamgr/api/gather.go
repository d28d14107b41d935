package api

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/history"
)

// This file has the requests that combine the responses of several hosts. Hosts that do not respond are omitted.

// failovers merges the hosts' records of a guest's failovers with those in the cluster's events. A host's record takes
// precedence, because it has more detail and is kept longer.
func (s *Server) failovers(r *http.Request, _ json.RawMessage) (any, error) {
	name, st := r.PathValue("domain"), s.lastKnown()
	byHost := fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.Failover, error) {
		return s.host(host).Failovers(name)
	})
	kept := []apiv1.Failover{}
	for _, list := range byHost {
		kept = append(kept, list...)
	}
	kept = append(kept, apiv1.Failovers(st.History(), name)...)
	slices.SortStableFunc(kept, func(a, b apiv1.Failover) int { return cmp.Compare(a.Generation, b.Generation) })
	return slices.CompactFunc(kept, func(a, b apiv1.Failover) bool { return a.Generation == b.Generation }), nil
}

// historyDelay is the time after the end of a step by which all hosts have measured it.
const historyDelay = time.Second

// history merges the hosts' measurements. A guest that has moved has a part of its history on each host.
func (s *Server) history(r *http.Request, _ json.RawMessage) (any, error) {
	domain, st := r.URL.Query().Get("domain"), s.lastKnown()
	byHost := fromHosts(s, st, st.Hosts(), func(host string) (apiv1.History, error) {
		return s.host(host).History(domain), nil
	})
	return history.Merge(time.Now().Add(-historyDelay), slices.Collect(maps.Values(byHost))), nil
}

// guests lists the guests of all hosts.
func (s *Server) guests(r *http.Request, _ json.RawMessage) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), othersTime)
	defer cancel()
	st := s.lastKnown()
	byHost := fromHosts(s, st, st.Hosts(), func(host string) ([]apiv1.HostGuest, error) {
		return s.host(host).Guests(ctx)
	})
	return withoutCopies(st, slices.Concat(slices.Collect(maps.Values(byHost))...)), nil
}

// withoutCopies sorts the guests and marks the protected ones. It removes the copies of a protected guest on hosts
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
		if g.Protected && p.Primary != g.Node || !g.Protected && !g.Running && runs[g.UUID] {
			continue
		}
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b apiv1.HostGuest) int {
		return cmp.Or(cmp.Compare(a.Domain, b.Domain), cmp.Compare(a.Node, b.Node))
	})
	return list
}

// roomCacheTime is how long the hosts' capacities are cached. They change slowly, and each request needs a connection.
const roomCacheTime = 5 * time.Second

// addRoom adds each host's capacity to the list.
func (s *Server) addRoom(st core.State, list []apiv1.NodeStatus) {
	rooms := s.rooms.get(0, func() map[string]*apiv1.Room {
		return fromHosts(s, st, st.Hosts(), func(host string) (*apiv1.Room, error) {
			return s.host(host).Room(), nil
		})
	})
	for i := range list {
		list[i].Room = rooms[list[i].Name]
	}
}
