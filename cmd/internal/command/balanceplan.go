package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// planBalance returns the moves of the named guests, or of all guests. It checks the whole plan against the hosts, and
// gives each move that cannot work a reason in Stays.
func (a *App) planBalance(ctx context.Context, names []string) ([]core.Homecoming, error) {
	s, err := a.loadedStatus(ctx)
	if err != nil {
		return nil, err
	}
	if s.Stale != nil {
		return nil, apiv1.Failure(apiv1.CodeUnreachable, "guests can only move while there is a leader",
			"%s", s.Stale.Reason)
	}
	for _, name := range names {
		if _, err := s.Guest(name); err != nil {
			return nil, err
		}
	}
	p := balancePlan{status: s, guests: map[string]core.Protection{}, refused: map[string]string{}}
	for _, g := range s.Protections {
		if len(names) > 0 && !slices.Contains(names, g.Domain) {
			g.Prefer, g.Home = "", "" // without a preferred host, the guest does not move
		}
		p.guests[g.Domain] = g.Protection
	}
	for _, h := range p.moves() {
		if h.Stays != "" || p.guests[h.Domain].Backup == h.To { // its backup host has already accepted it
			continue
		}
		e, err := client.Get[core.Explanation](ctx, a.Client(), protectionPath(h.Domain)+"/explain")
		if err != nil {
			return nil, err
		}
		for _, unfit := range e.Unfit {
			if unfit.Node == h.To {
				p.refused[h.Domain] = h.To + " cannot take it: " + unfit.Why
			}
		}
	}
	for { // each round removes one more guest from the plan
		moves := p.moves()
		guest, why := p.firstWithoutMemory(moves)
		if guest == "" {
			return moves, nil
		}
		p.refused[guest] = why
	}
}

// balancePlan is the working state of planBalance.
type balancePlan struct {
	status  apiv1.Status
	guests  map[string]core.Protection
	refused map[string]string // why a guest's preferred host cannot take it, by guest
}

func (p balancePlan) moves() []core.Homecoming {
	var guests []core.Protection
	for _, g := range p.status.Protections {
		guests = append(guests, p.guests[g.Domain])
	}
	usable := func(host string) bool {
		return slices.ContainsFunc(p.status.Nodes, func(n apiv1.NodeStatus) bool {
			return n.Name == host && n.State == "alive" && n.Usable()
		})
	}
	return core.BalanceExcept(guests, usable, p.refused)
}

// firstWithoutMemory simulates the moves in order, and returns the first guest that does not fit on its preferred host.
// This is needed because each host was asked about only one guest at a time. The new replicas are not counted, because
// the leader chooses where they go.
func (p balancePlan) firstWithoutMemory(moves []core.Homecoming) (guest, why string) {
	free := map[string]uint64{}
	for _, n := range p.status.Nodes {
		if n.Room != nil && n.MemoryTotal > 0 {
			free[n.Name] = n.MemoryFree
		}
	}
	release := func(host string, bytes uint64) {
		if _, known := free[host]; known {
			free[host] += bytes
		}
	}
	for _, h := range moves {
		if h.Stays != "" {
			continue
		}
		g := p.guests[h.Domain]
		replicaInMemory := g.Mode != core.ModeRestart
		if left, known := free[h.To]; known && (g.Backup != h.To || !replicaInMemory) {
			if left < g.OrdinaryMemory() {
				return h.Domain, fmt.Sprintf("%s would have %d MiB of free memory, and it needs %d MiB",
					h.To, left>>20, g.OrdinaryMemory()>>20)
			}
			free[h.To] -= g.OrdinaryMemory()
		}
		release(h.From, g.OrdinaryMemory())
		if replicaInMemory && g.Backup != h.To {
			release(g.Backup, g.OrdinaryMemory())
		}
	}
	return "", ""
}
