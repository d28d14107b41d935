//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestRollbackChecksFirst tries to roll a guest back to a backup that cannot start, for three reasons in turn. hamgr
// finds two of them before it touches the guest, and undoes the rollback after the third.
func TestRollbackChecksFirst(t *testing.T) {
	b := use(t)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	r.tell(t)
	const dir = "/var/tmp/rollback-test"
	order(t, b, "h2", "backup", "g1", dir+"/backups")
	r.tell(t)
	refused := func(flags, want string) {
		t.Helper()
		said := saidOn(t, b, "h2", "! hamgr rollback g1 "+dir+"/backups --yes --force "+flags+" 2>&1")
		if !strings.Contains(said, want) {
			t.Fatalf("got this output, want %q in it:\n%s", want, said)
		}
	}
	before := qemu(t, b, "h1")

	onHost(t, b, "h2", "ip link set br0 down && ip link set br0 name br9")
	refused("--disks "+dir+"/disks", "there is no bridge br0")
	onHost(t, b, "h2", "ip link set br9 name br0 && ip link set br0 up")

	onHost(t, b, "h2", "mkdir -m 700 "+dir+"/private")
	refused("--disks "+dir+"/private/disks", "could not start on this host")
	stays(t, b, "h1", before)

	// The hook rejects only the guest itself with the restored images, so the test start succeeds.
	onHost(t, b, "h2", `mkdir -p /etc/libvirt/hooks && cd /etc/libvirt/hooks &&
printf '#!/bin/sh\n[ "$1 $2" != "g1 prepare" ] || ! grep -q rollback-test\n' >qemu && chmod +x qemu && `+reloadHooks)
	refused("--disks "+dir+"/disks", "has its previous definition and disks again")
	protectedNow(t, b)
	r.check(t)
	onHost(t, b, "h2", `rm /etc/libvirt/hooks/qemu && test -z "$(find `+dir+`/disks `+dir+`/private -type f)" && `+reloadHooks)

	tell(t, b, "h1", "unprotect", "g1")
	b.endGuest(t)
	onHost(t, b, "h2", "rm -r "+dir)
}

// reloadHooks makes libvirtd look for hook scripts again.
const reloadHooks = "systemctl reload libvirtd"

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
