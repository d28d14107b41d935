//go:build soak

package testbed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// withPools starts three hosts with the pools ssd and hdd, and g1 with a disk in each. disk_dir is too small for g1.
func withPools(t *testing.T, kind lab.Kind) *Bed {
	o := Options{Hosts: 3, Kind: kind, Config: slowHosts}
	if kind == lab.Stock {
		o.Volumes = []lab.Volume{{Dir: DiskDir, Size: 32 << 20}, PoolVolume("ssd", 1<<30), PoolVolume("hdd", 1<<30)}
	}
	b := own(t, o, 3)
	for _, host := range b.hosts {
		for _, name := range []string{"ssd", "hdd"} {
			if kind != lab.Stock {
				onHost(t, b, host, fmt.Sprintf("truncate -s 1G /%s && mkfs.ext4 -q /%[1]s && mkdir -p /srv/%[1]s && mount /%[1]s /srv/%[1]s", name))
			}
			onHost(t, b, host, PoolScript(name))
		}
	}
	g := b.g1(128)
	g.ModernVirtio = kind == lab.KVM
	g.Disks = []image.Disk{{File: "/srv/ssd/a.qcow2", Format: "qcow2"}, {File: "/srv/hdd/b.raw"}}
	must(t, b.Start(t.Context(), "h1", g))
	onHost(t, b, "h1", "dd if=/dev/urandom of=/srv/hdd/b.raw bs=1M count=40 seek=200 conv=notrunc,fsync status=none")
	return b
}

// wantMounts waits until g1 is protected, and checks the file systems that its disks are on.
func wantMounts(t *testing.T, b *Bed, want string) apiv1.ProtectionStatus {
	t.Helper()
	p := protectedNow(t, b)
	got := saidOn(t, b, p.Primary, `df --output=target $(virsh -q domblklist g1 | awk '{print $2}') | tail -n +2 | xargs`)
	if strings.TrimSpace(got) != want {
		t.Fatalf("got the disks in %q on %s, want %q:\n%s", got, p.Primary, want, tell(t, b, "h3", "disks", "g1"))
	}
	return p
}

const inPools = "/srv/ssd /srv/hdd"

func crashGuest(t *testing.T, b *Bed, p apiv1.ProtectionStatus) {
	t.Helper()
	onHost(t, b, p.Primary, "kill -9 $(cat /run/libvirt/qemu/g1.pid)")
	await(t, b, "g1 runs on "+p.Backup, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == p.Backup && g.Phase != core.Recovering
	})
}

func TestDisksStayInTheirPools(t *testing.T) { testDisksStayInTheirPools(t, withPools(t, lab.Stock)) }

func TestDisksStayInTheirPoolsWithAppArmor(t *testing.T) {
	b := withPools(t, lab.KVM)
	must(t, b.waitLedger(t.Context()))
	testDisksStayInTheirPools(t, b)
	label := saidOn(t, b, protectedNow(t, b).Primary, "cat /proc/$(cat /run/libvirt/qemu/g1.pid)/attr/current")
	wantText(t, "QEMU's profile", label, "(enforce)")
}

func testDisksStayInTheirPools(t *testing.T, b *Bed) {
	wantText(t, "hamgr check", tell(t, b, "h1", "check", "g1"), "vdb is a raw file in /srv/hdd/g1.hamgr on h2")
	r := b.startRecorder(t)
	// The earlier stages are the controls for a guest that is slow after the failover.
	write := func(stage string) {
		began := time.Now()
		r.more(t, 10)
		t.Logf("%s, ten records took %v", stage, time.Since(began).Round(time.Millisecond))
	}
	write("without protection")
	said := saidOn(t, b, "h1", "hamgr protect g1 --backup h2 2>&1")
	wantText(t, "hamgr protect", said, "vda is a raw file in /srv/ssd/g1.hamgr on h2, so it leaves the qcow2 format")
	for range 2 {
		write("before a move")
		order(t, b, "h3", "move", "g1", "--yes")
		wantMounts(t, b, inPools)
	}
	crashGuest(t, b, protectedNow(t, b))
	wantMounts(t, b, inPools)
	write("after the failover")
	r.check(t)
	for _, host := range []string{"h1", "h2"} {
		awaitOn(t, b, host, `[ "$(find /srv/*/g1.hamgr -type f | wc -l)" = 2 ]`)
	}
	onHost(t, b, "h1", "test -s /srv/ssd/a.qcow2.hamgr-base && test -s /srv/hdd/b.raw.hamgr-base")
	for _, want := range []string{"/srv/ssd/a.qcow2", "/srv/hdd/g1.hamgr/vdb."} {
		wantText(t, "hamgr disks", tell(t, b, "h3", "disks", "g1"), want)
	}
}

// g1 is larger than disk_dir. It is backed up, and moves to a third host that lacks one of its pools.
func TestGuestReturnsToItsPool(t *testing.T) {
	b := withPools(t, lab.Stock)
	onHost(t, b, "h3", "virsh -q pool-destroy ssd")
	tell(t, b, "h1", "protect", "g1")
	r := b.startRecorder(t)
	onHost(t, b, "h2", "hamgr backup g1 /srv/hdd/backups && hamgr backup verify g1 /srv/hdd/backups")
	if text, err := b.Hamgr(t.Context(), "h1", "drain", "h2"); err == nil || !strings.Contains(text, "the pool ssd is missing") {
		t.Fatalf("got %q (%v) from a drain towards a host without the pool, want a refusal", text, err)
	}
	onHost(t, b, "h3", "! ls "+DiskDir+"/g1.*/*/vda.*")
	order(t, b, "h1", "move", "g1", "h3", "--yes")
	wantMounts(t, b, DiskDir+" /srv/hdd")
	wantText(t, "the events", tell(t, b, "h1", "events", "g1"), "instead of the pool ssd")
	r.more(t, 10)
	order(t, b, "h1", "move", "g1", "h2", "--yes")
	p := wantMounts(t, b, inPools)
	r.check(t)

	// A host lists only the orphans whose names have its own mark, which precedes the hyphen.
	orphan := strings.TrimSpace(saidOn(t, b, p.Primary, `set -- /srv/ssd/g1.hamgr/vda.*; echo "${1%-*}-LEFTOVER22.raw"`))
	onHost(t, b, p.Primary, "head -c 1M /dev/urandom | tee "+orphan+" >/srv/ssd/g1.hamgr/vda.FOREIGN.raw")
	disks := tell(t, b, "h1", "disks", "g1")
	if !strings.Contains(disks, "rm "+orphan) || strings.Contains(disks, "FOREIGN") {
		t.Errorf("got this from hamgr disks, want it to offer only %s for removal:\n%s", orphan, disks)
	}
	awaitOn(t, b, "h1", "hamgr status | grep -q '"+p.Primary+" holds unused disks of g1 .*(1 MiB'")
}

func TestPoolFaults(t *testing.T) {
	b := withPools(t, lab.Stock)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	r := b.startRecorder(t)
	r.more(t, 10)

	t.Log("The replica's file is deleted.")
	p := protectedNow(t, b)
	onHost(t, b, "h2", "rm /srv/hdd/g1.hamgr/*")
	began := time.Now()
	p = protectedAfter(t, b, p.Generation)
	t.Log("It was replaced after", time.Since(began))
	awaitOn(t, b, "h2", `[ "$(find /srv/*/g1.hamgr -type f | wc -l)" = 2 ]`)

	t.Log("The pool is unmounted.")
	onHost(t, b, "h2", "mount -t tmpfs -o size=1m,ro none /srv/hdd")
	awaitOn(t, b, "h3", "hamgr disks g1 | grep -q 'its pool is not mounted'")
	onHost(t, b, "h2", "umount /srv/hdd")
	protectedAfter(t, b, p.Generation)
	p = wantResync(t, b, p.Generation, "h2", "bitmap")

	t.Log("The pool is frozen during a failover.")
	pool, err := b.Host("h2").Volume(PoolDir("hdd"))
	must(t, err)
	thaw := pool.Freeze(t)
	crashGuest(t, b, p)
	must(t, b.WaitPing(t.Context(), guestAddr))
	thaw()
	wantMounts(t, b, inPools)
	r.more(t, 10)
	r.check(t)
}

// A program reads the files of the backup host while g1 writes, and then restores their times in whole seconds, as
// cpio -a does.
func TestFileBackupOfAHostKeepsItsReplica(t *testing.T) {
	b := withPools(t, lab.Stock)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	r := b.startRecorder(t)
	r.more(t, 10)
	before := protectedNow(t, b)

	onHost(t, b, "h2", "find /srv/*/g1.hamgr "+DiskDir+"/g1.* -type f -printf '%Ts %p\\n' >/tmp/times && grep -q /srv/ssd /tmp/times")
	onHost(t, b, "h2", "cat /srv/*/g1.hamgr/* >/dev/null")
	awaitOn(t, b, "h2", `[ $(date +%s) -gt $(($(sort -n /tmp/times | tail -1 | cut -d' ' -f1) + 4)) ]`)
	for range 5 { // A write of the guest can replace a time before hamgr has seen it.
		r.more(t, 2)
		onHost(t, b, "h2", `while read -r time file; do touch -c -d @$time "$file"; done </tmp/times`)
	}
	r.more(t, 10)
	if p := protectedNow(t, b); p.Generation != before.Generation || p.Backup != "h2" {
		t.Fatalf("got generation %d with the replica on %s, want %d on h2:\n%s",
			p.Generation, p.Backup, before.Generation, tell(t, b, "h3", "events", "g1"))
	}

	_, err := b.Host("h1").PowerOff()
	must(t, err)
	await(t, b, "g1 runs on h2", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == "h2" && g.Phase != core.Recovering
	})
	r.more(t, 10)
	r.check(t)
}

func TestStaleShareWarns(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	onHost(t, b, "h1", "mkdir -p "+SharedStorage+" && chmod 777 "+SharedStorage)
	g := b.g1(128)
	g.Disks = []image.Disk{{File: SharedStorage + "/a.raw"}}
	must(t, b.Start(t.Context(), "h1", g))
	wantStale := func(stale bool) {
		t.Helper()
		not := map[bool]string{false: "! "}[stale]
		awaitOn(t, b, "h3", not+"hamgr status g1 | grep -q 'shared storage are outdated'")
		awaitOn(t, b, "h3", not+"hamgr alarm list | grep -q stale-share")
		awaitOn(t, b, "h3", "hamgr status --check")
	}
	tell(t, b, "h1", "protect", "g1")
	r := b.startRecorder(t)
	wantStale(false)
	order(t, b, "h3", "move", "g1", "--yes")
	wantStale(true)

	t.Log("The guest returns to the share.")
	order(t, b, "h3", "disks", "g1", "--move", SharedStorage)
	wantStale(false)
	tell(t, b, "h3", "unprotect", "g1")
	r.more(t, 10)

	t.Log("With an overlay, only scheduled backups help.")
	tell(t, b, "h3", "protect", "g1", "--overlay")
	wantStale(true)
	_, advice, _ := strings.Cut(tell(t, b, "h3", "status", "g1"), "run hamgr backup")
	advice, _, _ = strings.Cut(advice, "\n")
	onHost(t, b, "h3", "ln -sf $(command -v hamgr) /usr/bin/hamgr || true")
	units, _ := filepath.Glob("../../cmd/hamgr/package/hamgr-backup@.*")
	for _, path := range units {
		text, err := os.ReadFile(path)
		must(t, err)
		onHost(t, b, "h3", fmt.Sprintf("cat >/etc/systemd/system/%s <<'END'\n%s\nEND", filepath.Base(path), text))
	}
	onHost(t, b, "h3", "hamgr backup"+advice+" && systemctl is-active hamgr-backup@g1.timer")
	wantStale(false)
	onHost(t, b, "h3", "sleep 1 && systemctl start hamgr-backup@g1 && test $(ls -d "+SharedStorage+"/hamgr-backups/g1-* | wc -l) = 2")
	r.check(t)
}
