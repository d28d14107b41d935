package api

import (
	"cmp"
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
	st, name := s.Cluster.State(), shell.Arg(p.Domain)
	to := cmp.Or(q.To, replicaHost(st, p))
	switch {
	case p.Phase != core.Off:
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr status "+name, "%s is not off: it is %s", p.Domain, p.Phase)
	case !st.Knows(core.MoveOff):
		return nil, apiv1.Failure(apiv1.CodeConflict, "upgrade all hosts, or run hamgr start "+name+" first",
			"cannot move %s while it is off, because a host runs an older hamgr", p.Domain)
	case to == "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "run hamgr move "+name+" HOST",
			"%s has no replica, so its move needs a destination", p.Domain)
	case to == p.Primary:
		return nil, apiv1.Failure(apiv1.CodeConflict, "choose another host", "%s is already on %s", p.Domain, to)
	case p.Transfer.Move && p.Transfer.Host == to: // The request is being repeated.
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
		if r.URL.Query().Has("home") {
			c.Home = to
		}
		return c
	})
}

// orderedWhileOff is ordered for a guest that is off. A copy of its disks raises its generation at any time, so the
// command is made from the newest state, as long as the guest is still off on the same host.
func (s *Server) orderedWhileOff(
	r *http.Request, p core.Protection, command func(core.State, core.Protection) core.Command,
) (core.Protection, error) {
	for attempt := 1; ; attempt++ {
		result, err := s.ordered(r, command(s.Cluster.State(), p))
		overtaken := result.Generation != p.Generation && result.Phase == core.Off && result.Primary == p.Primary
		if !core.Refused(err) || !overtaken || attempt == maxOffAttempts {
			return result, err
		}
		p = result
	}
}

// maxOffAttempts limits the attempts of orderedWhileOff.
const maxOffAttempts = 3

// replicaHost returns the host with a guest's replica, or "". That of a guest that is off may be stale.
func replicaHost(st core.State, p core.Protection) string {
	if p.Phase == core.Off {
		return st.Nodes[p.Spare.Node].Name
	}
	return p.Backup
}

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
