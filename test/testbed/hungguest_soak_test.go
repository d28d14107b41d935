//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestHungGuestIsReset checks that an unresponsive guest is reset as often as its policy allows, and stays protected.
func TestHungGuestIsReset(t *testing.T) {
	b := running(t)
	p := func() apiv1.ProtectionStatus { return protectedNow(t, b) }
	onHost(t, b, b.copies(t)[0], "ip addr replace 10.78.0.99/24 dev br0")
	defer onHost(t, b, b.copies(t)[0], "ip addr del 10.78.0.99/24 dev br0")
	tell(t, b, "h1", "protect", "g1", "--probe", "tcp://"+guestAddr+":7000", "--probe-interval", "500ms", "--on-failure", "restart", "--restart-after", "20s", "--max-restarts", "1")
	onHost(t, b, p().Primary, `virsh -q qemu-monitor-command g1 --hmp "o /w 0xcf8 $((0x80000004 | `+cardAt("bus")+` << 16 | `+cardAt("slot")+` << 11))" &&
virsh -q qemu-monitor-command g1 --hmp "o /h 0xcfc 0"`) // disables its network card on the PCI bus until the next reset
	awaitAlarm(t, b, "hamgr.guest.reset")
	await(t, b, "that it answers again", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && len(g.Resets) == 1 && g.ProbeFailed == "" && g.Phase == core.Protected
	})
}

// cardAt returns a shell expression for a part of the PCI address of g1's network card.
func cardAt(part string) string {
	return `$(virsh dumpxml g1 | sed -n "/<interface/,/<.interface/s/.* ` + part + `='\([0-9a-fx]*\)'.*/\1/p")`
}
