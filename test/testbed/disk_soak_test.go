//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
)

// TestFullDisk: the disk under a guest has no room left. QEMU stops the guest before it can notice, and it runs on where
// its backup was.
func TestFullDisk(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	onHost(t, b, "h1", "mkdir -p /srv/small && mount -t tmpfs -o size=400m small /srv/small")
	g := b.g1(128)
	g.Disks = []image.Disk{{File: "/srv/small/g1.raw"}}
	must(t, b.Start(t.Context(), "h1", g))
	b, c, r := b.recorded(t)
	onHost(t, b, "h1", "! cat /dev/zero >/srv/small/full") // until there is no room
	await(t, b, "g1 runs on another host", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary != "h1" && g.Phase != core.Recovering
	})
	r.more(t, 10)
	r.check(t)
	verdict(t, c)
	r.Stop()
	b.endDisks(t)
	onHost(t, b, "h1", "umount -l /srv/small")
}

// TestBackupWhileSolo: what backup tools do to a guest's disks is possible while it runs without its replica. Afterwards its
// backup gets what was written since, and not the whole disks.
func TestBackupWhileSolo(t *testing.T) {
	b, c, r := protectedDisks(t)
	tell(t, b, "h1", "undrain", "h3")
	p := protectedNow(t, b)
	if out, err := b.Tell(t.Context(), "h3", "solo", "g1", "--for", "30m"); err != nil || !strings.Contains(out, "g1 runs without a replica until") {
		t.Fatal(out, err)
	}
	onHost(t, b, p.Primary, `set -e
		virsh backup-begin g1
		until virsh domjobinfo g1 --completed --keep-completed | grep -q Completed; do sleep 0.1; done
		virsh snapshot-create-as g1 --disk-only --atomic --no-metadata --diskspec vda,file=/var/tmp/vda --diskspec vdb,file=/var/tmp/vdb`)
	r.more(t, 10)
	onHost(t, b, p.Primary, `for disk in vda vdb; do virsh blockcommit g1 $disk --active --pivot --wait; done; rm /var/tmp/vd?`)
	r.more(t, 10)
	tell(t, b, "h3", "protect", "g1")
	after := protectedAfter(t, b, p.Generation)
	if s := after.Stats; after.Backup != p.Backup || s.DiskCopied > unused<<20/2 {
		t.Errorf("%d bytes copied to %s; %s had the disks", s.DiskCopied, after.Backup, p.Backup)
	}
	outliveHost(t, b, c, r, p.Primary)
}

// TestSyncWaitsForABackupTool lets the period of hamgr solo end while a backup tool is reading the disks.
func TestSyncWaitsForABackupTool(t *testing.T) {
	b, c, r := protectedDisks(t)
	tell(t, b, "h1", "undrain", "h3")
	p := protectedNow(t, b)
	tell(t, b, "h3", "solo", "g1", "--for", "30m")
	onHost(t, b, p.Primary, `echo "<domainbackup mode='pull'><server transport='unix' socket='/tmp/pull'/></domainbackup>" |
		virsh backup-begin g1 /dev/stdin`)
	tell(t, b, "h3", "solo", "g1", "--for", "1s")
	until(t, b, func() error {
		_, err := b.Run(t.Context(), p.Primary, "hamgr explain g1 | grep 'job backup-vda'")
		return err
	})
	r.more(t, 10)

	onHost(t, b, p.Primary, "virsh domjobabort g1")
	after := protectedAfter(t, b, p.Generation)
	if s := after.Stats; after.Backup != p.Backup || s.DiskCopied > unused<<20/2 {
		t.Errorf("got %d bytes copied to %s, want only the changes copied to %s", s.DiskCopied, after.Backup, p.Backup)
	}
	outliveHost(t, b, c, r, p.Primary)
}

// outliveHost: after the loss of the guest's host, its disks are what its memory knows. It ends the test.
func outliveHost(t *testing.T, b *Bed, c *Client, r recorder, host string) {
	t.Helper()
	r.more(t, 10)
	powerOff(t, b, host)
	r.more(t, 10)
	r.check(t)
	verdict(t, c)
	r.Stop()
	b.endDisks(t)
}
