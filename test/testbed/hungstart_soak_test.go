//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestHungRestartFailsOver kills a guest in restart mode, whose next QEMU then blocks while it opens its kernel, as it
// would on stalled storage. libvirt reports such a domain as paused.
func TestHungRestartFailsOver(t *testing.T) {
	b := use(t)
	g := b.g1(128)
	g.KernelPath = "/var/lib/libvirt/images/g1-kernel"
	install := "cp --remove-destination /opt/hamgr/guest/vmlinuz " + g.KernelPath
	for _, host := range b.hosts {
		onHost(t, b, host, install)
	}
	r := startToTell(t, b, g)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := protectedNow(t, b)
	r.tell(t)

	fifo, first := g.KernelPath+".fifo", qemu(t, b, p.Primary)
	onHost(t, b, p.Primary, "mkfifo "+fifo+" && ln -f "+fifo+" "+g.KernelPath)
	kill(t, b, p.Primary, qemuG1)
	var hung string
	until(t, b, func() (err error) {
		hung, err = b.Run(t.Context(), p.Primary, "pgrep -f '"+qemuG1+"' | grep -vx "+first)
		return err
	})
	now := await(t, b, "a decision about g1", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Generation > p.Generation && g.Phase != core.Recovering
	}).Protections[0]
	if now.Primary != p.Backup {
		t.Fatalf("g1 is %s on %s, want it on %s:\n%s", now.Phase, now.Primary, p.Backup, tell(t, b, "h1", "events", "g1"))
	}
	onHost(t, b, p.Primary, "! kill -0 "+hung)

	// Opening the FIFO releases any trial start that has blocked on it since.
	onHost(t, b, p.Primary, install+" && : <>"+fifo+" && rm "+fifo)
	r.tell(t)
	r.check(t)
	b.endDisks(t)
}
