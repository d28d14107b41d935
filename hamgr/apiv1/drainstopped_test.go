package apiv1

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestDrainWaitsForStoppedGuests(t *testing.T) {
	off := func(name, host, replica string, transfer core.Transfer) (p ProtectionStatus) {
		p.Domain, p.Phase, p.Primary, p.Spare.Node, p.Transfer = name, core.Off, host, replica, transfer
		return p
	}
	s := Status{Index: 1, Leader: "h2", Nodes: []NodeStatus{
		{Node: core.Node{Name: "h1", Drained: true}, StoppedLeft: []string{"a", "b", "failed"}},
		{Node: core.Node{Name: "h2", Drained: true}, StoppedLeft: []string{"kept"}},
	}, Protections: []ProtectionStatus{
		off("a", "h1", "h2", core.Transfer{Host: "h2", Move: true}), off("b", "h2", "h1", core.Transfer{Host: "h3"}),
		off("failed", "h1", "", core.Transfer{Host: "h3", Problem: "no space"}), off("kept", "h1", "h2", core.Transfer{}),
		off("other", "h2", "h3", core.Transfer{Host: "h4"}),
	}}
	d, err := WatchDrained("h1", false, nil)(s)
	const want = "false [a (off) the replica of b (off) failed (off)] [a: copying its disks to h2 b: copying its disks to h3] <nil>"
	if got := fmt.Sprint(d.Empty, d.Left, d.Seeds, err); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if failed := s.Protections[2]; failed.Seeding() != failed.Transfer.Failure() {
		t.Errorf("got %q, want the failure of the copy", failed.Seeding())
	}
}

func TestMoveOfAStoppedGuestIsNoFailover(t *testing.T) {
	if got := Failovers([]core.Event{{Kind: core.MovedOff, Domain: "web1"}}, "web1"); len(got) > 0 {
		t.Errorf("got %+v, want no failover", got)
	}
}
