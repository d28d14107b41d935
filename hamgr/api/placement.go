package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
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

// checkPinned validates the backup host that the user has chosen, if any.
func checkPinned(st core.State, p core.Protection) error {
	if p.Pinned == "" {
		return nil
	}
	if _, ok := st.Nodes[p.Pinned]; !ok {
		names := slices.Sorted(maps.Keys(st.Nodes))
		return apiv1.Failure(apiv1.CodeNotFound, "known nodes: "+strings.Join(names, ", "),
			"cannot use %q as the backup host of %s: no such host", p.Pinned, p.Domain)
	}
	if st.Nodes[p.Pinned].Witness {
		return apiv1.Failure(apiv1.CodeConflict, "choose a host, or omit --backup",
			"%s is a witness, and cannot host guests", p.Pinned)
	}
	if p.Pinned == p.Primary {
		return apiv1.Failure(apiv1.CodeConflict, "choose another host, or omit --backup",
			"%s runs on %s, so its backup host must be a different one", p.Domain, p.Pinned)
	}
	return nil
}

func stateName(l NodeLiveness) string { return cmp.Or(l.State, "not reachable yet") }
