package commandtest

import (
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
