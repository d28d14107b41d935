//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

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
