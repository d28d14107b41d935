//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// TestLostGuestIsStartedAnew: a guest that runs alone loses its QEMU, and is started where
// it was; then its host, and is started elsewhere, never without an alarm.
func TestLostGuestIsStartedAnew(t *testing.T) {
	b := own(t, Options{Hosts: 4}, 4)
	ctx := t.Context()
	must(t, b.StartGuest(ctx, "h4", 128))
	tell(t, b, "h1", "protect", "g1", "--backup", "h3", "--on-loss", "restart")
	powerOff(t, b, "h3")
	alone := func(above uint64, where string) uint64 {
		t.Helper()
		s := await(t, b, "g1 alone on "+where, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
			return g != nil && g.Phase == core.Solo && g.Generation > above && (where == "" || g.Primary == where)
		})
		return s.Protections[0].Generation
	}
	generation := alone(0, "h4")
	kill(t, b, "h4", qemuG1)
	generation = alone(generation, "h4")
	must(t, b.WaitPing(ctx, guestAddr))
	powerOff(t, b, "h4")
	s := await(t, b, "g1 on another host, protected", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary != "h4" && g.Generation > generation && g.Phase == core.Solo
	})
	must(t, b.WaitPing(ctx, guestAddr))
	t.Logf("started anew on %s", s.Protections[0].Primary)
	var kinds []core.Kind
	events, err := b.Events(ctx, "h1")
	must(t, err)
	for _, e := range events {
		if e.Kind == core.MarkLost || e.Kind == core.Restart {
			kinds = append(kinds, e.Kind)
		}
	}
	if len(kinds) != 4 {
		t.Errorf("two losses and two starts should have been said: %v", kinds)
	}
}

// TestACutOffGuestGoesOn: a guest that runs alone is cut off for so long that it is to be started elsewhere. No
// other host can start it, and it goes on where it is, with its memory.
func TestACutOffGuestGoesOn(t *testing.T) {
	b := own(t, Options{Hosts: 4}, 4)
	ctx := t.Context()
	must(t, b.StartGuest(ctx, "h4", 128))
	tell(t, b, "h1", "protect", "g1", "--backup", "h3", "--on-loss", "restart")
	pid := qemu(t, b, "h4")
	powerOff(t, b, "h3")
	for _, name := range []string{"h1", "h2"} {
		onHost(t, b, name, `for f in /opt/hamgr/guest/*; do mount --bind /dev/null $f; done`) // no kernel to start it with
	}
	alone := func(what string, ok func(*apiv1.ProtectionStatus) bool) {
		t.Helper()
		await(t, b, what, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && ok(g) })
	}
	alone("g1 alone on h4", func(g *apiv1.ProtectionStatus) bool { return g.Phase == core.Solo })
	for _, network := range lab.Networks { // one would do for a sign of life
		must(t, b.Host("h4").Cut(network))
	}
	alone("a start elsewhere that has failed", func(g *apiv1.ProtectionStatus) bool {
		return g.Refused["h1"]+g.Refused["h2"] != "" && g.Primary == "h4"
	})
	for _, network := range lab.Networks {
		must(t, b.Host("h4").Heal(network))
	}
	alone("g1 alone on h4 again", func(g *apiv1.ProtectionStatus) bool { return g.Phase == core.Solo && g.Primary == "h4" })
	stays(t, b, "h4", pid)
	must(t, b.WaitPing(ctx, guestAddr))
}
