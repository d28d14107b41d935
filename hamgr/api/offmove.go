package api

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file handles the moves and the drains of guests that are off. Such a move has a route of its own, because that
// of other moves starts the guest.

// moveOff moves a guest that is off. Its disks stay on its present host, so the move needs no consent.
func (s *Server) moveOff(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	to, err := s.rules().MoveOff(p, q.To)
	if err != nil {
		return nil, err
	}
	// A repeated request changes nothing. A drain's move may pause for minutes after a failure, so it is replaced.
	t, setsHome := p.Transfer, r.URL.Query().Has("home")
	if t.Move && t.Host == to && (t.Requested || t.Active()) && (!setsHome || t.Home == to) {
		return p, nil
	}

	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	plans, err := s.predict(ctx, apiv1.Work{Move: p.Domain, To: to}, true)
	if err != nil {
		return nil, err
	}
	if why := plans[0].Stays; why != "" {
		return nil, apiv1.Failure(apiv1.CodeRefused, "fix the problem, or choose another host",
			"%s cannot move to %s: %s", p.Domain, to, why)
	}
	return s.orderedWhileOff(r, p, func(st core.State, p core.Protection) core.Command {
		c := st.MoveCommand(p, to, false)
		if setsHome {
			c.Home = to
		}
		return c
	})
}

// orderedWhileOff is ordered for a guest that is off. A copy of its disks raises its generation at any time, so the
// command is made from the newest state, as long as the guest is still off, on its host or on that of its move.
func (s *Server) orderedWhileOff(
	r *http.Request, p core.Protection, command func(core.State, core.Protection) core.Command,
) (core.Protection, error) {
	for attempt := 1; ; attempt++ {
		result, err := s.ordered(r, command(s.Cluster.State(), p))
		inPlace := result.Primary == p.Primary || result.Primary == p.Transfer.Host
		overtaken := result.Generation != p.Generation && result.Phase == core.Off && inPlace
		if !core.Refused(err) || !overtaken || attempt == maxOffAttempts {
			return result, err
		}
		p = result
	}
}

// maxOffAttempts limits the attempts of orderedWhileOff.
const maxOffAttempts = 3

// addStopped adds the guests that are off, and that the drain of a host has yet to move, with their obstacles.
func (s *Server) addStopped(st core.State, n *apiv1.NodeStatus) {
	if !n.Drained {
		return
	}
	for name, p := range st.Protections {
		if st.OffLeaves(p, n.Name) {
			n.StoppedLeft = append(n.StoppedLeft, name)
		}
	}
	slices.Sort(n.StoppedLeft)
	if len(n.StoppedLeft) > 0 && s.seesAll() {
		n.Stays = append(n.Stays, slices.Sorted(maps.Values(core.StaysOff(st, s.View(), n.Name)))...)
	}
}

// checkNoStoppedReplica refuses to remove a reachable host with the second copy of a guest that is off, if a drain could
// replace that copy.
func (s *Server) checkNoStoppedReplica(host string) error {
	st := s.Cluster.State()
	if s.stateOf(host) != alive {
		return nil
	}
	n := st.Nodes[host]
	n.Drained, n.Leaving, n.KeepStopped = true, false, false
	st.Nodes = maps.Clone(st.Nodes)
	st.Nodes[host] = n
	for _, name := range slices.Sorted(maps.Keys(st.Protections)) {
		if p := st.Protections[name]; st.OffLeaves(p, host) && (st.SecondCopy(p) == host || p.MovedFrom == host) {
			return apiv1.Failure(apiv1.CodeConflict, "run hamgr drain "+shell.Arg(host)+" first",
				"cannot remove %s: it has the second copy of %s, which is off", host, name)
		}
	}
	return nil
}
