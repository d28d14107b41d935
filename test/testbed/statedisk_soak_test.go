//go:build soak

package testbed

import (
	"testing"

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
		tell(t, b, p.Primary, "drain", p.Primary)
		waitAnswers(t, c, 20)
		verdict(t, c)
		records.check(t)

		must(t, disk.Repair(t.Context()))
		must(t, b.WaitCluster(t.Context()))
		tell(t, b, p.Backup, "undrain", p.Primary)
		await(t, b, "the full quorum", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool { return s.Warning == "" })
	}
}
