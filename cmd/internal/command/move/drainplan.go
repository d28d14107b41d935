package move

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// planDrain adds the leader's plan to r, or returns why there is none. With brief, it waits only a moment for the
// leader.
func (a *app) planDrain(ctx context.Context, r *drainResult, s apiv1.Status, w apiv1.Work, brief bool) (err error) {
	movesStopped := len(r.Stopped) > 0 && !w.KeepStopped && !w.UntilRestart
	if len(r.Guests)+len(r.Replicas) == 0 && !movesStopped && s.Known() == nil {
		return nil
	}
	if brief {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, time.Second)
		defer cancel()
	}

	r.Exposure = map[string]int{}
	r.Plan, err = a.askForPlan(ctx, w)
	planned := map[string]bool{}
	for _, p := range r.Plan {
		planned[p.Domain] = true
		if p.ExposedSeconds > 0 {
			r.Exposure[p.Domain] = p.ExposedSeconds
		}
		if p.Off && p.From == r.Node {
			r.Guests = append(r.Guests, p.Domain)
		} else if p.Off {
			r.Replicas = append(r.Replicas, p.Domain)
		}
	}
	s.Protections = slices.DeleteFunc(slices.Clone(s.Protections), func(p apiv1.ProtectionStatus) bool {
		return planned[p.Domain]
	})
	r.Stopped = s.StoppedOn(r.Node)
	return err
}

// findDrained determines the host to drain, and what it holds. With brief, the status may lack other hosts' guests.
func (a *app) findDrained(ctx context.Context, args []string, brief bool) (s apiv1.Status, r drainResult, err error) {
	switch {
	case brief && len(args) > 0:
		s, err = client.Get[apiv1.Status](ctx, a.Client(), "/v1/status?host="+url.QueryEscape(args[0]))
	case len(args) > 0:
		s, err = a.Status(ctx)
	case brief && !a.ClientOnly:
		s, err = client.Get[apiv1.Status](ctx, a.Client().Pinned(), "/v1/status?host=")
	default:
		s, err = a.StatusOfThisHost(ctx)
	}
	if err != nil {
		return s, r, err
	}
	r.Node, r.State = s.Node, "in use"
	if len(args) > 0 {
		r.Node = args[0]
	}
	i := slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == r.Node })
	switch {
	case i >= 0 && s.Nodes[i].Drained:
		r.State = "drained"
	case i < 0 && len(s.Nodes) > 0 && s.Known() == nil: // the list of nodes is complete, and lacks this one
		return s, r, s.NoSuchHost(r.Node)
	}
	r.Stopped = s.StoppedOn(r.Node)
	for _, p := range s.Protections {
		switch {
		case p.Phase == core.Off || p.Phase == core.Lost:
		case p.Primary == r.Node:
			r.Guests = append(r.Guests, p.Domain)
		case p.Backup == r.Node:
			r.Replicas = append(r.Replicas, p.Domain)
		}
	}
	return s, r, nil
}
