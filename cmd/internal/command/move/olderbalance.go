package move

import (
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// estimateBalance returns a move for each of the named guests, or of all guests, that is not on its preferred host. A
// move that cannot work remains in the list, with the reason in Obstacle.
func (a *app) estimateBalance(ctx context.Context, status apiv1.Status, names []string) ([]core.PlannedMove, error) {
	plan := balancePlan{status: status, guests: map[string]core.Protection{}, refused: map[string]string{}}
	for _, g := range status.Protections {
		// Guests that were not named still count for anti-affinity. Without a preferred host, they get no move.
		if len(names) > 0 && !slices.Contains(names, g.Domain) {
			g.Prefer, g.Home = "", ""
		}
		plan.guests[g.Domain] = g.Protection
	}

	// Ask the cluster whether each target host can run its guest. That is unnecessary if the move is already ruled
	// out, or if the target is the guest's backup host, which passed the same checks when it accepted the replica.
	for _, move := range plan.moves() {
		if move.Obstacle != "" || plan.guests[move.Domain].Backup == move.To {
			continue
		}
		explanation, err := client.Get[core.Explanation](ctx, a.Client(),
			command.ProtectionPath(move.Domain)+"/explain")
		if err != nil {
			return nil, fmt.Errorf("check the hosts for %s: %w", move.Domain, err)
		}
		for _, unfit := range explanation.Unfit {
			if unfit.Node == move.To {
				plan.refused[move.Domain] = move.To + " cannot take it: " + unfit.Why
			}
		}
	}

	// Each of those answers was about one guest, but several guests may move to the same host. Rule out the first move
	// that exceeds its target's memory, and plan again, until all remaining moves fit.
	for {
		moves := plan.moves()
		guest, why := plan.findMemoryShortage(moves)
		if guest == "" {
			return moves, nil
		}
		plan.refused[guest] = why
	}
}

// balancePlan is the working state of estimateBalance.
type balancePlan struct {
	status  apiv1.Status
	guests  map[string]core.Protection // by name
	refused map[string]string          // why a guest's preferred host cannot take it, by guest
}

// moves computes the moves from the current state of the plan. Those of refused guests are marked as impossible.
func (p balancePlan) moves() []core.PlannedMove {
	var guests []core.Protection
	for _, g := range p.status.Protections {
		guests = append(guests, p.guests[g.Domain])
	}
	moves := core.BalanceExcept(guests, p.acceptsGuests, p.refused)
	for i, move := range moves {
		if !p.acceptsGuests(move.To) {
			moves[i].Obstacle = p.whyOutOfService(move.To)
		}
	}
	return moves
}

func (p balancePlan) whyOutOfService(host string) string {
	switch i := slices.IndexFunc(p.status.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == host }); {
	case i < 0:
		return host + " is not in the cluster"
	case p.status.Nodes[i].Drained:
		return host + " is drained; run hamgr undrain " + shell.Arg(host)
	case p.status.Nodes[i].Leaving:
		return host + " is shutting down or rebooting"
	default:
		return host + " is " + p.status.Nodes[i].Condition()
	}
}

// acceptsGuests reports whether a host is up and in service.
func (p balancePlan) acceptsGuests(host string) bool {
	return slices.ContainsFunc(p.status.Nodes, func(n apiv1.NodeStatus) bool {
		return n.Name == host && n.State == "alive" && n.Usable()
	})
}

// findMemoryShortage simulates the moves in order. It returns the first guest whose target host would have too little
// free memory, with a message for the user, or "" if all guests fit. Hosts whose free memory is unknown are assumed to
// have enough. The new replicas are not counted, because the leader chooses their hosts later.
func (p balancePlan) findMemoryShortage(moves []core.PlannedMove) (guest, why string) {
	free := map[string]uint64{} // bytes, by host
	for _, n := range p.status.Nodes {
		// The capacity is nil for a witness, and for a host that has not responded.
		if capacity := n.Room; capacity != nil && capacity.MemoryTotal > 0 {
			free[n.Name] = capacity.MemoryFree
		}
	}

	release := func(host string, bytes uint64) {
		if _, known := free[host]; known {
			free[host] += bytes
		}
	}

	for _, move := range moves {
		if move.Obstacle != "" {
			continue
		}
		g := p.guests[move.Domain]

		// Huge pages come from a separate pool, so only the rest of the guest's RAM counts as its size.
		size := g.OrdinaryMemory()
		replicaUsesMemory := g.Mode != core.ModeRestart               // restart mode replicates only the disks
		allocatedOnTarget := replicaUsesMemory && g.Backup == move.To // the replica there becomes the guest
		if available, known := free[move.To]; known && !allocatedOnTarget {
			if available < size {
				return move.Domain, fmt.Sprintf("%s would have %d MiB of free memory, and it needs %d MiB",
					move.To, available>>20, size>>20)
			}
			free[move.To] -= size
		}
		release(move.From, size)
		if replicaUsesMemory && !allocatedOnTarget { // the replica on the old backup host is discarded
			release(g.Backup, size)
		}
	}

	return "", ""
}
