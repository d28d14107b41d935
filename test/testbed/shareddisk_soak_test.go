//go:build soak

package testbed

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
)

// sharedImage is that of one of g1's disks, on storage that all hosts reach.
const sharedImage = SharedStorage + "/g1.raw"

// useShared has g1 run on h1 with it. The image is full of what the guest does not use.
func useShared(t *testing.T) *Bed {
	t.Helper()
	b := use(t)
	b.endGuest(t)
	g := b.g1(128)
	g.Disks = []image.Disk{{File: sharedImage}, {}}
	onHost(t, b, "h1", "mkdir -p "+SharedStorage)
	must(t, b.Start(t.Context(), "h1", g))
	onHost(t, b, "h1", "dd if=/dev/urandom of="+sharedImage+fmt.Sprintf(" bs=1M seek=150 count=%d conv=notrunc", unused))
	return b
}

// TestSharedDisk: hosts share the storage that has one of the guest's disks. Only what the guest writes is copied, and
// after a failover the disk is what the guest's memory knows. The shared image has it all when the guest is not
// protected any more.
func TestSharedDisk(t *testing.T) {
	b := useShared(t)
	b, c, r := b.recorded(t)
	before := saidOn(t, b, "h1", "sha256sum "+sharedImage)
	p := protectedNow(t, b)
	if p.Stats == nil || p.Stats.DiskCopied > unused<<20/2 {
		t.Errorf("more was copied than the guest has written: %+v", p.Stats)
	}
	powerOff(t, b, p.Primary)
	p = protectedAfter(t, b, p.Generation)
	r.more(t, 10)
	r.check(t)
	if now := saidOn(t, b, p.Primary, "sha256sum "+sharedImage); now != before {
		t.Errorf("the shared image was written to while the guest was protected: %s, then %s", before, now)
	}
	tell(t, b, p.Primary, "unprotect", "g1")
	b.awaitMerged(t, p.Primary)
	r.more(t, 10)
	r.check(t)
	verdict(t, c)
	r.Stop()
	onHost(t, b, p.Primary, "virsh -q destroy g1; virsh -q start g1")
	must(t, b.WaitPing(t.Context(), guestAddr))
	r.check(t)
	b.endDisks(t)
	onHost(t, b, "h1", "rm "+sharedImage)
}

// TestSharedDiskRestarted: in mode restart, too, a backup needs no copy of a disk that all hosts reach. It boots the guest from what was written since the
// guest is protected, over the image that nobody writes to meanwhile. A guest whose QEMU has died starts on its host as well.
func TestSharedDiskRestarted(t *testing.T) {
	b := useShared(t)
	r := &told{Bed: b}
	r.ask(t, "/disk?writes_per_s=0")
	for range 5 {
		r.tell(t)
	}
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	before := saidOn(t, b, "h1", "sha256sum "+sharedImage)
	for range 5 {
		r.tell(t)
	}
	p := protectedNow(t, b)
	if p.Stats == nil || p.Stats.DiskCopied > unused<<20/2 {
		t.Errorf("more was copied than the guest has written: %+v", p.Stats)
	}
	kill(t, b, p.Primary, qemuG1)
	r.tell(t)
	p = protectedAfter(t, b, p.Generation)
	r.tell(t)
	r.losesHost(t, p)
	p = protectedAfter(t, b, p.Generation)
	if now := saidOn(t, b, p.Primary, "sha256sum "+sharedImage); now != before {
		t.Errorf("the shared image was written to while the guest was protected: %s, then %s", before, now)
	}
	tell(t, b, p.Primary, "unprotect", "g1")
	b.awaitMerged(t, p.Primary)
	r.tell(t)
	onHost(t, b, p.Primary, "virsh -q destroy g1; virsh -q start g1")
	r.tell(t)
	r.check(t)
	b.endDisks(t)
	onHost(t, b, "h1", "rm "+sharedImage)
}

// awaitMerged returns when g1 writes to its shared image again.
func (b *Bed) awaitMerged(t *testing.T, host string) {
	t.Helper()
	awaitOn(t, b, host, "virsh domblklist g1 | grep -q "+sharedImage)
}
