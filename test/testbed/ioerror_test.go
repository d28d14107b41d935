package testbed

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
)

// TestGuestSurvivesItsDisk kills the disk under a writing guest that has no error_policy. The guest continues on its
// backup host, and has seen no failed request.
func TestGuestSurvivesItsDisk(t *testing.T) { survivesItsDisk(t, "virtio", "") }

func survivesItsDisk(t *testing.T, bus, driver string) {
	b, disk := guestOnHostDisk(t, bus, driver)
	_, c, r := b.recorded(t)
	before := protectedNow(t, b)

	must(t, disk.Die())
	leavesItsDisk(t, b, before)
	r.more(t, 10)
	r.check(t)
	verdict(t, c)
	r.Stop()
	b.endDisks(t)
}

// guestOnHostDisk starts g1 on h1, with its image on a disk that can fail. driver has more attributes for <driver>.
func guestOnHostDisk(t *testing.T, bus, driver string) (*Bed, HostDisk) {
	t.Helper()
	b := use(t)
	b.endGuest(t)
	pool := path.Base(t.Name()) // The cluster remembers the failures of earlier tests by directory.
	disk := poolOnHostDisks(t, b, pool)["h1"]

	g := b.g1(128)
	g.ModernVirtio = true // The other tests cover disks with virtio 0.9.
	g.Disks = []image.Disk{{File: PoolDir(pool) + "/g1.raw", Bus: bus}}
	must(t, b.WriteDomain(g))
	must(t, b.makeDisks(t.Context(), "h1", g))
	onHost(t, b, "h1", fmt.Sprintf(`sed "s/<driver name=.qemu./& %s/" /opt/hamgr/guest/g1.xml >/tmp/g1.xml &&
virsh -q define /tmp/g1.xml && virsh dumpxml g1 | grep -q "%[1]s" && virsh -q start g1`, driver))
	must(t, b.WaitPing(t.Context(), guestAddr))
	return b, disk
}

// leavesItsDisk waits until g1 is protected again on its backup host, and its old copy is gone.
func leavesItsDisk(t *testing.T, b *Bed, before apiv1.ProtectionStatus) {
	t.Helper()
	runsOn(t, b, before.Backup)
	if now := protectedAfter(t, b, before.Generation); now.Primary != before.Backup {
		t.Errorf("got the primary %s, want %s", now.Primary, before.Backup)
	}
	awaitOn(t, b, before.Primary, "! grep -qs 'source file=.*/g1.raw' /run/libvirt/qemu/g1.xml")

	var causes string
	for _, e := range b.since(t) {
		if e.Kind == core.FailOver || e.Kind == core.PartFaulty {
			causes += fmt.Sprintf("%s: %s\n", e.Kind, e.Cause)
		}
	}
	t.Log(causes)
	if !strings.Contains(causes, path.Base(t.Name())) || strings.Contains(causes, "is full") {
		t.Errorf("got the causes %q, want them to name the failed disk", causes)
	}
}
