package testbed

import (
	"strings"
	"testing"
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
