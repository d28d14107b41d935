package api

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// candidatesTimeout limits the wait for hosts to say whether they can take a guest. A libvirt daemon that has just
// started may need a few seconds.
const candidatesTimeout = 8 * time.Second

// bestBackup asks the candidates and applies the leader's placement rules. It ignores heartbeats, because a host that
// responds is alive and has checked its own free memory. If no host can take the replica, backup is empty.
func (s *Server) bestBackup(ctx context.Context, st core.State, p core.Protection) (backup, why string) {
	v := s.View()
	v.Alive, v.MemoryFree = s.askCandidates(ctx, st, p), nil
	v.Dead = func(string) (bool, string) { return false, "" }
	return core.ChooseBackup(st, v, p)
}

// askCandidates asks the possible backup hosts whether they can take the guest, and stores the answers in s.Candidates.
// It returns all reachable hosts.
func (s *Server) askCandidates(ctx context.Context, st core.State, p core.Protection) []string {
	ctx, cancel := context.WithTimeout(ctx, candidatesTimeout)
	defer cancel()
	nodes, _ := s.reachableNodes(st)
	s.Candidates.Ask(ctx, st, p, slices.DeleteFunc(slices.Clone(nodes), func(n string) bool {
		return n == p.Primary || p.Pinned != "" && n != p.Pinned
	}))
	return nodes
}
