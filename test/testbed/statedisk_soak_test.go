//go:build soak

package testbed

import (
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// TestStateDiskDies checks that a guest leaves a host without a state disk, with its memory and its connections. In
// restart mode, that needs the host to follow the cluster's decisions.
func TestStateDiskDies(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: Volumes()}, 3)
	records := startForRestart(t, b, false)

	for _, mode := range []core.Mode{core.ModeRestart, core.Buffer} {
		t.Log("mode", mode)
		tell(t, b, "h1", "protect", "g1", "--mode", string(mode))
		p := await(t, b, "the mode applies", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
			return g != nil && g.Phase == core.Protected && g.Mode == mode
		}).Protections[0]
		c := startClient(t, b)
		records.tell(t)

		disk := b.HostDisk(p.Primary, DataDir)
		must(t, disk.Die())
		await(t, b, "g1 has left "+p.Primary, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
			return g != nil && g.Phase == core.Protected && g.Primary != p.Primary && g.Backup != p.Primary
		})
		wantText(t, "the managers", tell(t, b, p.Backup, "manager", "list"), p.Primary+" cannot store the Raft log")
		if text, err := b.Hamgr(t.Context(), p.Backup, "status", "--check"); err == nil {
			t.Errorf("got the status %q, want a problem", text)
		}
		tell(t, b, p.Primary, "drain", p.Primary, "--yes")
		waitAnswers(t, c, 20)
		verdict(t, c)
		records.check(t)

		must(t, disk.Repair(t.Context()))
		must(t, b.WaitCluster(t.Context()))
		tell(t, b, p.Backup, "undrain", p.Primary)
		await(t, b, "the full quorum", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool { return s.Warning == "" })
	}
}

// TestStateDisksStall has two hosts and a witness. The guest keeps its connections when all state disks freeze, and
// leaves its host if only that one's does.
func TestStateDisksStall(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: Volumes(), Serve: func(args []string) []string {
		if !slices.Contains(args, "h3") {
			return args
		}
		return []string{args[0], "witness", "--identity", identityDir + "h3", "--data", DataDir}
	}}, 3)
	records := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", string(core.ModeRestart))
	protectedNow(t, b)
	c := startClient(t, b)
	freeze := func(host string) (thaw func()) {
		disk, err := b.Host(host).Volume(DataDir)
		must(t, err)
		return disk.Freeze(t)
	}

	thaws := []func(){freeze("h1"), freeze("h2"), freeze("h3")}
	time.Sleep(50 * time.Second) // This is the length of the fault.
	waitAnswers(t, c, 20)
	records.tell(t)
	for _, thaw := range thaws {
		thaw()
	}
	must(t, b.WaitCluster(t.Context()))

	p := protectedNow(t, b)
	thaw := freeze(p.Primary)
	runsOn(t, b, p.Backup)
	waitAnswers(t, c, 20)
	thaw()
	protectedNow(t, b)
	verdict(t, c)
	records.check(t)
	t.Log(tell(t, b, p.Backup, "events"))
}
