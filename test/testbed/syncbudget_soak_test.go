//go:build soak

package testbed

import (
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// TestSyncsShareBudget runs the initial syncs of a guest's memory and of another guest's disk at the same time. Together
// they keep to sync_mib_per_s, and their packets are marked. On a slower link, they yield to the checkpoints of g1.
func TestSyncsShareBudget(t *testing.T) {
	const limitMiB = 12
	b := own(t, Options{Hosts: 3, Config: fmt.Sprintf("sync_mib_per_s: %d\n", limitMiB)}, 3)
	g2 := image.Guest{Name: "g2", MemoryMiB: 320, MAC: "52:54:00:78:00:02", IP: "10.78.0.202/24"}
	g3 := image.Guest{Name: "g3", MemoryMiB: image.EchoMiB, MAC: "52:54:00:78:01:cb", IP: "10.78.0.203/24", Echo: true,
		Disks: []image.Disk{{}}}
	must(t, image.BuildEcho(t.Context(), b.Out+"/guest"))
	for _, g := range []image.Guest{G1(128), g2, g3} {
		must(t, b.Start(t.Context(), "h1", g))
	}
	must(t, b.ask(t.Context(), "10.78.0.202", "/alloc?mb=192", new(server.MemoryState)))
	onHost(t, b, "h1", "dd if=/dev/urandom of=/var/lib/libvirt/images/g3-vda.raw bs=1M count=256 conv=notrunc")
	onHost(t, b, "h1", "ip link add counter type veth peer name sink && ip link set counter up && ip link set sink up")
	c := protect(t, b)
	generation := protectedNow(t, b).Generation

	// syncBoth returns the rate of the marked packets in MiB/s, from a few seconds after the start of both syncs.
	syncBoth := func(link string) float64 {
		must(t, b.LimitLink(t.Context(), "h1", link))
		defer func() { must(t, b.LimitLink(t.Context(), "h1", "")) }()
		// The marked packets share a class with the checkpoints, as on a switch without priorities.
		onHost(t, b, "h1", `tc filter add dev eth0 parent 1: protocol ip u32 match ip dsfield 0x04 0xfc \
			flowid 1:2 action mirred egress mirror dev counter`)
		tell(t, b, "h1", "protect", "g2", "--wait=false")
		tell(t, b, "h1", "protect", "g3", "--wait=false", "--mode", "restart")
		var first, last float64
		_, err := fmt.Sscan(saidOn(t, b, "h1", `sleep 6; sent=/sys/class/net/counter/statistics/tx_bytes
			cat $sent; sleep 15; cat $sent`), &first, &last)
		must(t, err)
		_, err = b.WaitStatus(t.Context(), "h3", 6*time.Minute, "all protected", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			second, _ := s.Guest("g2")
			third, _ := s.Guest("g3")
			return second.Phase == core.Protected && third.Phase == core.Protected
		})
		must(t, err)
		tell(t, b, "h1", "unprotect", "g2")
		tell(t, b, "h1", "unprotect", "g3")
		rate := (last - first) / 15 / (1 << 20)
		t.Logf("link of %s: syncs at %.1f MiB/s", link, rate)
		return rate
	}
	if got := syncBoth("10gbit"); got > 1.15*limitMiB || got < 2 {
		t.Errorf("got %.1f MiB/s on a fast link, want up to %d", got, limitMiB)
	}
	const linkMiB = 80e6 / 8 / (1 << 20)
	if got := syncBoth("80mbit"); got > 0.8*linkMiB || got < 1 {
		t.Errorf("got %.1f MiB/s on a link of %.1f MiB/s, want a fifth or more left for checkpoints", got, linkMiB)
	}
	p := protectedNow(t, b)
	t.Logf("commits of g1: median %.0f ms, 99th percentile %.0f ms", p.Stats.CommitP50, p.Stats.CommitP99)
	if p.Generation != generation {
		t.Errorf("got generation %d, want %d: g1 has lost its protection", p.Generation, generation)
	}
	verdict(t, c)
}
