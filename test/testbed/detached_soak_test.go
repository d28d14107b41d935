//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestDetachedDiskSurvivesDrains detaches a disk whose only current copy is in disk_dir, and drains each host in turn.
// The guest's other disks are deleted or reused as usual. The detached one stays until its user deletes it.
func TestDetachedDiskSurvivesDrains(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	onHost(t, b, "h1", "cd /var/lib/libvirt/images && head -c 4M /dev/urandom >a.raw && head -c 3M /dev/urandom >b.raw")
	disk := func(name string) string {
		return `<disk type="file"><source file="/var/lib/libvirt/images/` + name + `.raw"/><driver type="raw"/>` +
			`<target dev="sd` + name + `" bus="scsi"/></disk>`
	}
	startWith(t, b, b.g1(128), "", disk("a")+disk("b")+`<controller type="scsi" model="virtio-scsi"/>`)
	tell(t, b, "h1", "protect", "g1")
	protectedNow(t, b)
	order(t, b, "h3", "move", "g1", "h2")
	protectedNow(t, b)
	file := strings.TrimSpace(saidOn(t, b, "h2", `virsh domblklist g1 | awk '$1 == "sdb" {print $2}'`))
	onHost(t, b, "h2", "hamgr solo g1 -- virsh detach-disk g1 sdb --live --config")
	protectedNow(t, b)
	sum := saidOn(t, b, "h2", "sha256sum "+file)

	for _, host := range []string{"h2", "h1", "h3", "h2"} {
		order(t, b, "h3", "drain", host, "--yes")
		protectedNow(t, b)
		awaitOn(t, b, host, "! ls "+replicaDisks+"/g1.*/*/sda.*")
		order(t, b, "h3", "undrain", host)
	}
	wantText(t, "the detached disk", saidOn(t, b, "h2", "sha256sum "+file), sum)
	list := tell(t, b, "h3", "disks", "g1")
	t.Log(list)
	wantText(t, "hamgr disks", list, "h2 keeps a detached disk (3 MiB")
	wantText(t, "hamgr disks", list, "rm "+file)
	onHost(t, b, "h2", "rm "+file)
	if list = tell(t, b, "h3", "disks", "g1"); strings.Contains(list, file) {
		t.Errorf("got this list, want it without the deleted disk:\n%s", list)
	}
}
