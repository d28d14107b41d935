//go:build soak

package testbed

import (
	"strconv"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestDisksOfAStoppedGuest merges and grows both disks of a guest that is off, and boots it from its replica. It then
// moves and releases its disks while it is off again, and boots it without hamgr.
func TestDisksOfAStoppedGuest(t *testing.T) {
	const images, added = "/var/lib/libvirt/images", 64 << 20
	b := use(t)
	r := startForRestart(t, b, false)
	sizes := func(host string) (bytes [2]int) {
		for i, disk := range []string{"vda", "vdb"} {
			var err error
			text := saidOn(t, b, host, "virsh domblkinfo g1 "+disk+" | awk '/Capacity/ {print $2}'")
			bytes[i], err = strconv.Atoi(strings.TrimSpace(text))
			must(t, err)
		}
		return bytes
	}
	before := sizes("h1")
	wantGrown := func(host string) {
		t.Helper()
		if got, want := sizes(host), [2]int{before[0] + added, before[1] + added}; got != want {
			t.Errorf("got disks of %v bytes on %s, want %v", got, host, want)
		}
	}
	hasTwoCopies := func(after apiv1.ProtectionStatus) apiv1.ProtectionStatus {
		t.Helper()
		return await(t, b, "a new replica of g1, which stays off", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
			return g != nil && g.Phase == core.Off && g.Generation > after.Generation && g.Spare.Complete
		}).Protections[0]
	}
	const starts = "cat /var/log/libvirt/qemu/g1.log | grep -c 'starting up' || true"

	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	r.tell(t)
	p := endedWhole(t, b)
	started := saidOn(t, b, p.Primary, starts)
	tell(t, b, "h1", "move", "g1", "h2")
	awaitOn(t, b, "h1", "[ $(ls "+images+"/g1-*.hamgr-base | wc -l) = 2 ]")
	tell(t, b, "h1", "move", "g1", "h1")
	onHost(t, b, "h1", "virsh domblklist g1 | grep own.qcow2")
	t.Log(tell(t, b, "h1", "disks", "g1", "--merge"))
	onHost(t, b, "h1", "! virsh domblklist g1 | grep -e "+replicaDisks+" -e hamgr-base")
	t.Log(tell(t, b, "h2", "grow", "g1", "vda", "+64M"), tell(t, b, "h2", "grow", "g1", "vdb", "+64M"))
	p = hasTwoCopies(p)
	if now := saidOn(t, b, p.Primary, starts); now != started {
		t.Errorf("got %s starts of g1 while it was off, want %s", now, started)
	}
	powerOff(t, b, p.Primary)
	until(t, b, func() error {
		_, err := b.Hamgr(t.Context(), p.Spare.Node, "start", "g1")
		return err
	})
	r.check(t)
	wantGrown(p.Spare.Node)
	b.repair(t)
	r.quiet(t)
	r.tell(t)

	// The move may complete before the start, but must neither prevent it nor lose anything.
	p = endedWhole(t, b)
	t.Log(saidOn(t, b, p.Primary, "hamgr disks g1 --move "+images+" --disk vdb 2>&1 & "+
		"while kill -0 $! && ! virsh list --name | grep -q hamgr-disks; do :; done; hamgr start g1 && wait"))
	r.check(t)
	onHost(t, b, p.Primary, "! virsh list --name | grep hamgr-disks")
	r.quiet(t)

	p = endedWhole(t, b)
	t.Log(tell(t, b, "h1", "disks", "g1", "--move", images, "--disk", "vda"))
	onHost(t, b, p.Primary, "virsh domblklist g1 | grep 'vda *"+images+"/g1-vda.qcow2'")
	hasTwoCopies(p)

	last := map[string]string{"h2": "h3", "h3": "h2"}[p.Primary]
	tell(t, b, "h1", "move", "g1", last)

	t.Log(tell(t, b, "h1", "unprotect", "g1", "--disks", images))
	onHost(t, b, last, "! virsh dumpxml g1 | grep "+replicaDisks+" && ! virsh list --name | grep . && virsh -q start g1")
	r.check(t)
	wantGrown(last)
	if text := tell(t, b, last, "disks", "g1", "-o", "json"); strings.Contains(text, `"runs"`) || strings.Contains(text, `"replaced"`) {
		t.Errorf("got %s, want the guest to run from its newest disks", text)
	}
	b.endDisks(t)
}
