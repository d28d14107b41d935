package commandtest

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Protection returns a status with the guest web1. change, if not nil, edits that guest.
func Protection(phase core.Phase, generation uint64, change func(*apiv1.ProtectionStatus)) apiv1.Status {
	p := apiv1.ProtectionStatus{Protection: core.Protection{Order: core.Order{Domain: "web1", Mode: core.Buffer, UUID: "u-1", Epoch: 25 * time.Millisecond, Memory: 1 << 30}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: generation, Phase: phase, Since: time.Now()}}}
	if change != nil {
		change(&p)
	}
	return apiv1.Status{Node: "h3", Leader: "h1", Index: 9, Protections: []apiv1.ProtectionStatus{p}}
}

// ThreeHosts returns a status with the hosts h1 to h3 and the guest web1.
func ThreeHosts(phase core.Phase, primary, backup string) apiv1.Status {
	s := Protection(phase, 1, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = primary, backup })
	for _, name := range []string{"h1", "h2", "h3"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name}, State: "alive"})
	}
	return s
}

// LargeGuest is a cluster with a guest of 64 GiB and 1 TiB on h1, whose replica is on h2.
func LargeGuest(change func(*apiv1.ProtectionStatus)) apiv1.Status {
	s := Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
		p.Primary, p.Backup, p.Memory, p.Disks = "h1", "h2", 64<<30, true
		p.Stats = &apiv1.Stats{ReplicaDisk: 1 << 40, SyncLimit: 400 << 20}
		change(p)
	})
	s.Nodes = nil
	for _, name := range []string{"h1", "h2", "h3"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name, RunID: core.NewRunID(name)}, State: "alive"})
	}
	return s
}

// WithProblems fills in the problems of a handwritten status, unless it lists them, and then its verdicts.
func WithProblems(s apiv1.Status) apiv1.Status {
	if s.Problems == nil {
		s.Problems = problemsOf(s)
	}
	s.Nodes, s.Protections = slices.Clone(s.Nodes), slices.Clone(s.Protections)
	s.Assess()
	return s
}

func problemsOf(s apiv1.Status) []apiv1.Problem {
	state := core.State{
		Nodes: map[string]core.Node{}, Managers: map[string]string{},
		Protections: map[string]core.Protection{}, Ended: map[string]core.Ended{},
	}
	for _, n := range s.Nodes {
		state.Nodes[n.Name] = n.Node
		if n.Manager {
			state.Managers[n.Name] = n.Addr
		}
	}
	for _, p := range s.Protections {
		state.Protections[p.Domain] = p.Protection
	}
	for _, u := range s.Unprotected {
		state.Ended[u.Domain] = core.Ended{Again: true, Primary: u.Node, ShutDown: u.ShutDown}
	}
	for _, o := range s.OlderDisks {
		e := state.Ended[o.Domain]
		e.OlderDisks, e.OlderOn = o.Problem, o.Node
		state.Ended[o.Domain] = e
	}
	return s.Evaluate(state, time.Now())
}
