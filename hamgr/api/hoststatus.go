package api

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file provides the part of the status that a host's drain depends on. When a site shuts down, all hosts wait for
// their drains at once, and the leader has no time to describe every guest to each of them.

// drainRefresh is how often a waiting drain looks for changes that do not go through Raft, such as a seed's progress.
const drainRefresh = time.Second

// followHost returns a function that returns the current status of a host. It collects that again immediately if the
// host, one of its guests or the leader has changed.
func (s *Server) followHost(r *http.Request, host string) func() apiv1.Status {
	type facts struct {
		node   core.Node
		guests map[string]core.Protection
		leader string
	}
	var last apiv1.Status
	var stored facts // when last was collected
	var collected time.Time
	return func() apiv1.Status {
		st := s.Cluster.State()
		leader, _ := s.Cluster.Leader()
		now := facts{st.Nodes[host], guestsOf(st, host), leader}
		if time.Since(collected) >= drainRefresh || !reflect.DeepEqual(now, stored) {
			last, stored, collected = s.hostAsManagersSee(r, host), now, time.Now()
		}
		return last
	}
}

// hostAsManagersSee has the leader answer for a node that is no manager.
func (s *Server) hostAsManagersSee(r *http.Request, host string) (st apiv1.Status) {
	once := r.WithContext(r.Context())
	once.URL = &url.URL{Path: "/v1/status", RawQuery: url.Values{"host": {host}}.Encode()}
	out, _ := s.asManagersSee(once, func() (any, error) { return nil, nil })
	if text, _ := out.(json.RawMessage); json.Unmarshal(text, &st) != nil {
		return s.hostStatus(host)
	}
	st.Node = s.Node
	return st
}

// hostStatus returns the nodes, and the guests that use a host. Only the guests that a drain may wait for have
// statistics.
func (s *Server) hostStatus(host string) apiv1.Status {
	leader, _ := s.Cluster.Leader()
	out := apiv1.Status{
		Node: s.Node, Leader: leader, Index: s.Cluster.State().Index, Stale: s.stale(),
		Protections: []apiv1.ProtectionStatus{},
	}
	stored := s.lastKnown()
	out.Nodes = s.nodeStates(stored)
	for i := range out.Nodes {
		n := &out.Nodes[i]
		if n.Stale = out.Stale != nil; n.Name == host {
			s.addStays(stored, n)
		}
	}

	own := stored
	own.Protections = guestsOf(stored, host)
	own = own.WithoutRemovedHosts()
	var reporters []string
	for _, p := range own.Protections {
		if p.Seed.Host+p.Transfer.Host != "" {
			reporters = append(reporters, p.Primary, p.Backup)
		} else if p.Backup != host && (p.Moving || p.Phase == core.Syncing) { // It may wait for a flush.
			reporters = append(reporters, p.Primary)
		}
	}
	stats := s.statsFrom(own, reporters)
	for _, name := range slices.Sorted(maps.Keys(own.Protections)) {
		out.Protections = append(out.Protections, guestEntry(stored, own.Protections[name], stats))
	}
	return out
}

// guestsOf returns the guests that run on a host, or have a copy there that a drain reports.
func guestsOf(st core.State, host string) map[string]core.Protection {
	guests := map[string]core.Protection{}
	for name, p := range st.Protections {
		if p.Primary == host || p.Backup == host || p.Former == host || p.Spare.Node == host || p.Keeper == host {
			guests[name] = p
		}
	}
	return guests
}
