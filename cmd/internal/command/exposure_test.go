package command

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// largeGuest is a cluster with a guest of 64 GiB and 1 TiB on h1, whose replica is on h2.
func largeGuest(change func(*apiv1.ProtectionStatus)) apiv1.Status {
	s := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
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

func TestDrainEstimatesExposure(t *testing.T) {
	n, s := newNode(t), largeGuest(func(*apiv1.ProtectionStatus) {})
	n.Answers["GET /v1/status"] = []any{s}
	n.Want(t, 0, "dry run", "web1 will run without a replica for about 3 min\n", "drain", "h2", "--dry-run")
	n.Want(t, 0, "dry run", "for about 46 min\n", "drain", "h2", "--dry-run", "--no-seed")
	s.Nodes[2].RunID = "h3/6"
	n.Want(t, 0, "dry run", "for about 46 min\n", "drain", "h1", "--dry-run")
}

func TestSeedIsShown(t *testing.T) {
	seeding := largeGuest(func(p *apiv1.ProtectionStatus) {
		p.Seed.Host, p.Destination = "h3", "h3"
		p.Stats.Seed = &apiv1.SeedProgress{Percent: 40, RemainingSeconds: 1500}
	})
	const progress = "seeding its disks on h3, 40%, about 25 min left"
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{seeding}
	n.Want(t, 0, "protected (seeding 40%)", "", "status")
	n.Want(t, 0, progress, "", "status", "web1")

	n.Answers["POST /v1/nodes/h2/drain"] = []any{map[string]any{}}
	n.Want(t, 1, "", "web1: "+progress, "drain", "h2", "--timeout", "3s")

	failing := largeGuest(func(p *apiv1.ProtectionStatus) {
		p.Seed, p.Destination = core.SeedState{Host: "h3", Problem: "it is full"}, "h3"
	})
	n.Answers["POST /v1/protections/web1/failover"] = []any{seeding.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{seeding, seeding, failing, largeGuest(func(*apiv1.ProtectionStatus) {})}
	n.Want(t, 1, "", "is protected on h1: its disks cannot be seeded on h3: it is full", "move", "web1", "h3")
}
