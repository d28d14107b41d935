package apiv1

import (
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// WatchDrained returns a function that evaluates the drain of a node in successive statuses. That function fails if
// Status.Known does. If stops is set, the node is about to shut down, so it must also give up the leadership and
// terminate its copies of guests that have moved. copies lists those, and is only called when nothing else is left.
func WatchDrained(node string, stops bool, copies func(Status) []string) func(Status) (Drained, error) {
	var blocked stopwatch
	return func(s Status) (Drained, error) {
		if err := s.Known(); err != nil {
			return Drained{}, err
		}
		left, moves := s.leftOn(node, stops)
		terminating := 0 // Each copy that ends is progress.
		if len(left) == 0 && stops {
			left = copies(s)
			terminating = len(left)
		}

		d := Drained{Node: node, Empty: len(left) == 0, Left: append([]string{}, left...)}
		i := slices.IndexFunc(s.Nodes, func(n NodeStatus) bool { return n.Name == node })
		if i >= 0 {
			d.Stays, d.InService = s.Nodes[i].Stays, s.Nodes[i].Usable()
		}

		d.Stopped = s.StoppedOn(node)
		var steps []int
		for _, p := range s.Protections {
			if p.IsSeeding() && (p.Primary == node || p.Backup == node || p.Transfer.Host != "" && p.Spare.Node == node) {
				d.Seeds = append(d.Seeds, p.Domain+": "+p.Seeding())
				steps = append(steps, p.seedStep())
			}
		}

		isBlocked := stops && !d.Empty && !moves
		d.Stuck = blocked.atLeast(StuckAfter, isBlocked)
		switch {
		case d.Stuck:
			d.AsOf = "stuck"
		case isBlocked: // A new stamp would end the request, and the next one would start a new stopwatch.
			d.AsOf = digest(d.InService, terminating)
		default: // The text of Stays contains measurements, such as a host's free memory.
			d.AsOf = digest(left, d.InService, len(d.Stays), d.Stopped, steps)
		}
		return d, nil
	}
}

// leftOn lists what is still on a drained node. moves reports whether any of that is moving, or can be soon.
func (s Status) leftOn(node string, stops bool) (left []string, moves bool) {
	stopped := map[string]bool{}
	for _, n := range s.Nodes {
		if n.Name == node {
			for _, name := range n.StoppedLeft {
				stopped[name] = true
			}
		}
	}
	for _, p := range s.Protections {
		if p.Phase == core.Off {
			if stopped[p.Domain] {
				left = append(left, p.stoppedOn(node))
			}
			continue
		}
		if p.Phase != core.Lost && (p.Primary == node || p.Backup == node) || p.Former == node {
			left = append(left, p.remaining(node))
			moves = moves || p.Phase != core.Solo && p.Phase != core.Lost
		}
	}
	others := slices.DeleteFunc(slices.Clone(s.Nodes), func(n NodeStatus) bool {
		return n.Name == node || n.State != NodeAlive || !n.Usable()
	})
	if stops && s.Leader == node && slices.ContainsFunc(others, func(n NodeStatus) bool { return n.Manager }) {
		left, moves = append(left, "transferring cluster leadership"), true
	}
	return left, moves && len(others) > 0 && s.Leader != ""
}

// StoppedOn describes the guests that are off or lost, and that are on a node or have a replica there.
func (s Status) StoppedOn(node string) (list []string) {
	for _, p := range s.Protections {
		hasDisks := p.Primary == node || p.Spare.Node == node || p.Keeper == node
		if hasDisks && (p.Phase == core.Off || p.Phase == core.Lost) {
			list = append(list, p.stoppedOn(node))
		}
	}
	return list
}

func (p ProtectionStatus) stoppedOn(node string) string {
	if p.Primary == node {
		return fmt.Sprintf("%s (%s)", p.Domain, p.Phase)
	}
	return fmt.Sprintf("the replica of %s (%s)", p.Domain, p.Phase)
}

// remaining describes the part of the guest that is still on node.
func (p ProtectionStatus) remaining(node string) string {
	switch {
	case p.Backup == node:
		return "replica of " + p.Domain
	case p.Phase == core.Lost: // The node is the former primary, and the guest may not run anywhere else.
		return "the last copy of " + p.Domain
	case p.AwaitedFlush() != "":
		return p.Domain + " is " + p.AwaitedFlush()
	case p.Moving, p.Former == node:
		return p.Domain + " is moving"
	case p.Phase == core.Protected:
		return p.Domain + " is waiting to move"
	}
	return fmt.Sprintf("%s is %s", p.Domain, p.Phase)
}

// AwaitedFlush describes the flush for which the guest's move or sync is waiting, or returns "".
func (p ProtectionStatus) AwaitedFlush() string {
	switch {
	case p.Stats == nil || !p.Stats.AwaitsFlush:
		return ""
	case p.Phase == core.Syncing:
		return "waiting for the disks on " + p.Primary + " to flush faster"
	case !p.Moving: // The statistics can be older than the phase.
		return ""
	}
	return "waiting for the disks on " + p.Backup + " to complete a flush"
}
