//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestGrowSendsNoOldData grows a disk with 2 GiB of data from a third host after a failover, and then adds a disk.
func TestGrowSendsNoOldData(t *testing.T) {
	const data = 2 << 30
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	onHost(t, b, "h1", fmt.Sprint("head -c ", data, " /dev/urandom >/var/lib/libvirt/images/data.raw"))
	startWith(t, b, b.g1(128), "", `<disk type="file"><source file="/var/lib/libvirt/images/data.raw"/>
<driver type="raw"/><target dev="vda"/></disk><controller type="scsi" model="virtio-scsi"/>`)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	p := protectedNow(t, b)
	order(t, b, "h3", "move", "g1")
	p = protectedAfter(t, b, p.Generation)
	onHost(t, b, "h3", "! hamgr grow g1 vda 1G && ! hamgr grow g1 vdx 9G && hamgr grow g1 vda 2G")
	if now := protectedNow(t, b); now.Generation != p.Generation {
		t.Errorf("got generation %d after requests that change nothing, want %d", now.Generation, p.Generation)
	}
	for _, change := range []struct{ host, script string }{
		{"h3", "hamgr grow g1 vda +1G"},
		{"h2", "truncate -s 1G /var/tmp/new.raw && hamgr solo g1 -- virsh attach-disk g1 /var/tmp/new.raw sda"},
	} {
		began := time.Now()
		t.Log(saidOn(t, b, change.host, change.script))
		p = protectedAfter(t, b, p.Generation)
		t.Logf("%s: sent %d bytes of the disks in %v", change.script, p.Stats.DiskCopied, time.Since(began))
		if p.Stats.DiskCopied >= data/100 {
			t.Errorf("%s: sent %d bytes, want less than 1%% of %d", change.script, p.Stats.DiskCopied, data)
		}
		order(t, b, "h3", "verify", "g1", "--rate", "1000")
	}
	powerOff(t, b, "h2")
	runsOn(t, b, "h1")
	wantText(t, "the size after a failover", saidOn(t, b, "h1", "virsh domblkinfo g1 vda"), fmt.Sprint(data+1<<30))
}

// TestRollbackIsInterrupted kills a rollback at each of its steps. The last attempt must restore the backup, and the
// commands that it prints must bring the newer data back.
func TestRollbackIsInterrupted(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--epoch", "70ms", "--anti-affinity", "web")
	r.tell(t)
	order(t, b, "h3", "backup", "g1", "/var/tmp/backups")
	r.tell(t)
	options := tell(t, b, "h3", "status", "g1", "-o", "yaml")
	wantRecords := func(want int) {
		t.Helper()
		if got := r.ask(t, "/disk/records").Records; got != want {
			t.Fatalf("got %d records, want %d", got, want)
		}
	}
	const rollback = "hamgr rollback g1 /var/tmp/backups"
	killWhen := func(condition string) {
		t.Helper()
		t.Log(condition, ":\n", saidOn(t, b, "h3", rollback+` --yes >/tmp/log 2>&1 &
while kill -0 $! && ! { `+condition+`; }; do :; done >/dev/null 2>&1
kill -9 $!; killed=$?; cat /tmp/log; exit $killed`))
	}
	onHost(t, b, "h3", "! "+rollback+" </dev/null") // It needs a confirmation.
	killWhen("hamgr status g1 -o json | grep -E '\"(moving|destination)\": (true|\"h3)|\"primary\": \"h3'")
	boot := r.ask(t, "/disk").Boot
	onHost(t, b, "h3", "mkdir /tmp/full && mount -t tmpfs -o size=16k full /tmp/full && "+
		rollback+" --yes --disks /tmp/full 2>&1 | grep 'no space'")
	if wantRecords(2); r.ask(t, "/disk").Boot != boot {
		t.Error("got a reboot after a rollback to a full disk, want the guest to keep running")
	}
	onHost(t, b, "h3", `mount -t tmpfs -o nr_inodes=2 full /var/log/lab/data/before-restore &&
`+rollback+` --yes 2>&1 | grep 'started again' && umount /var/log/lab/data/before-restore`)
	wantRecords(2)
	killWhen("ls -A /var/lib/libvirt/images | grep g1")
	killWhen("virsh domstate g1 | grep 'shut off'")
	killWhen("grep /var/lib/libvirt/images /etc/libvirt/qemu/g1.xml")
	killWhen("test -e /run/libvirt/qemu/g1.pid")
	wantRecords(1)
	t.Log(saidOn(t, b, "h3", rollback+" --yes"))
	wantRecords(1)
	if got := tell(t, b, "h3", "status", "g1", "-o", "yaml"); got != options {
		t.Errorf("got the options\n%s\nwant\n%s", got, options)
	}
	for _, host := range []string{"h1", "h2", "h3"} { // An ordinary old copy would be deleted meanwhile.
		order(t, b, "h3", "move", "g1", host)
		protectedNow(t, b)
		wantRecords(1)
	}
	t.Log(tell(t, b, "h3", "disks", "g1"))
	onHost(t, b, "h3", `set -e; hamgr stop g1
virsh define $(grep -l `+replicaDisks+` $(find /var/log/lab/data/before-restore -name domain.xml) | head -n 1)
hamgr disks g1 --keep-older; hamgr start g1`)
	protectedNow(t, b)
	wantRecords(2)
}

// TestSnapshotRevertIsKept reverts a guest to a snapshot of the images that it had before it moved away and back.
func TestSnapshotRevertIsKept(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	g, r := b.g1(128), &told{Bed: b}
	g.Disks = []image.Disk{{Format: "qcow2"}}
	must(t, b.Start(t.Context(), "h1", g))
	r.tell(t)
	onHost(t, b, "h1", "virsh snapshot-create-as g1 before")
	const warning = "snapshots of g1 stay on h1"
	wantText(t, "protect", saidOn(t, b, "h3", "hamgr protect g1 --backup h2 2>&1"), warning)
	wantText(t, "move", saidOn(t, b, "h3", "hamgr move g1 2>&1"), warning)
	r.tell(t)
	protectedNow(t, b)
	order(t, b, "h3", "move", "g1")
	protectedNow(t, b)
	onHost(t, b, "h1", "hamgr solo g1 --timeout 5s -- virsh snapshot-revert g1 before")
	advice := tell(t, b, "h3", "disks", "g1")
	if !strings.Contains(advice, "--keep-older") || strings.Contains(advice, "--use-newest") {
		t.Errorf("got this advice, want only --keep-older:\n%s", advice)
	}
	order(t, b, "h3", "disks", "g1", "--keep-older")
	protectedNow(t, b)
	order(t, b, "h3", "verify", "g1")
	if got := r.ask(t, "/disk/records").Records; got != 1 {
		t.Errorf("got %d records, want the snapshot's 1", got)
	}
}
