//go:build soak

package testbed

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestLastWrites uses checkpoint mode, in which nothing waits for a commit. Only the session after the shutdown
// therefore brings the last record to the replica. That replica survives a reboot of its host, and becomes stale when
// an image is changed.
func TestLastWrites(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", "checkpoint", "--epoch", "10s")
	r.tell(t)
	p := endedWhole(t, b)
	powerOff(t, b, p.Spare.Node)
	b.repair(t)
	powerOff(t, b, p.Primary)
	until(t, b, func() error {
		_, err := b.Hamgr(t.Context(), p.Spare.Node, "start", "g1")
		return err
	})
	r.check(t)
	b.repair(t)

	r.quiet(t)
	p = endedWhole(t, b)
	onHost(t, b, p.Primary, "dd if=/dev/urandom of=$(virsh domblklist g1 | awk '/vdb/ {print $2}') bs=1M seek=200 count=1 conv=notrunc")
	await(t, b, "a stale replica", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && !g.Spare.Complete })
	tell(t, b, "h1", "start", "g1")
	if p = protectedNow(t, b); p.Stats.DiskCopied < 1<<20 {
		t.Errorf("got %d bytes copied after a change of the image, want at least 1 MiB", p.Stats.DiskCopied)
	}
	b.endDisks(t)
}

// TestOffGuestStartsWithItsHost checks that hamgr takes over the autostart of a guest that is off.
func TestOffGuestStartsWithItsHost(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, false)
	onHost(t, b, "h1", "virsh -q autostart g1")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	r.tell(t)
	await(t, b, "autostart noted", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Autostart })
	p := endedWhole(t, b)
	powerOff(t, b, p.Primary)
	b.repair(t)
	protectedNow(t, b)
	r.check(t)
	b.endDisks(t)
}

// TestClientsNoticeABoot checks that an idle client's connection is reset once the guest has booted on its backup host.
func TestClientsNoticeABoot(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := protectedNow(t, b)
	conn, err := b.dialFromClient(t.Context(), "tcp", guestAddr+":7000")
	must(t, err)
	defer conn.Close()
	must(t, conn.(interface{ SetKeepAlive(bool) error }).SetKeepAlive(false))
	awaitOn(t, b, p.Backup, fmt.Sprintf("grep -qr '%s' %s/connections", conn.LocalAddr(), DataDir))
	r.losesHost(t, p)
	answered := time.Now()
	must(t, conn.SetDeadline(answered.Add(time.Minute)))
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got error %v, want %v", err, syscall.ECONNRESET)
	}
	t.Logf("it was reset at most %v after the guest answered", time.Since(answered))
	b.endDisks(t)
}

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
