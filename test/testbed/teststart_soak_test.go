//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// TestPlannedWorkKeepsTheReplicaIfNoQEMUStarts has a hook reject every new QEMU, as an expired certificate would. Running
// guests and standbys are not affected.
func TestPlannedWorkKeepsTheReplicaIfNoQEMUStarts(t *testing.T) {
	const reason = "the licence has expired"
	for mode, otherMode := range map[string]string{"buffer": "restart", "restart": "buffer"} {
		t.Run(mode, func(t *testing.T) {
			b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
			startForRestart(t, b, false)
			tell(t, b, "h1", "protect", "g1", "--mode", mode)
			p := protectedNow(t, b)
			third := thirdHost(p)
			setHook := func(script string) {
				for _, host := range b.hosts {
					onHost(t, b, host, `mkdir -p /etc/libvirt/hooks && cd /etc/libvirt/hooks &&
printf '#!/bin/sh\n: state="waiting" "started"\n%s\n' '`+script+`' >qemu && chmod +x qemu && `+reloadHooks)
				}
			}
			const reject = `[ "$2" != prepare ] || { echo ` + reason + ` >&2; exit 1; }`
			setHook(reject)

			for _, command := range []string{
				"hamgr explain g1", "hamgr check g1", "! hamgr move g1 " + third, "! hamgr move g1 --no-seed " + third,
				"! hamgr protect g1 --mode " + otherMode, "! hamgr drain --timeout 5s h1", "hamgr undrain h1 && hamgr explain g1",
				"! hamgr drain --timeout 5s " + p.Backup,
			} {
				if said := saidOn(t, b, "h1", command+" 2>&1"); !strings.Contains(said, reason) {
					t.Errorf("%s: got this output, want the hook's reason in it:\n%s", command, said)
				}
				if now := protectedNow(t, b); now.Generation != p.Generation {
					t.Fatalf("%s has given up the replica", command)
				}
			}

			setHook("true")
			awaitGuest(t, b, "the end of the drain", func(g apiv1.ProtectionStatus) bool {
				return g.Phase == core.Protected && g.Backup == third
			})
			tell(t, b, "h1", "undrain", p.Backup)

			setHook(reject) // A host that shuts down does not wait, so the next one refuses the session itself.
			tell(t, b, "h1", "drain", "--until-restart", third, "--yes")
			awaitOn(t, b, "h1", "hamgr status 2>&1 | grep -q '"+reason+"'")
		})
	}
}

// TestTestStartOfAGuestWithFirmwareAndAHook test-starts a guest with UEFI and a TPM, which must leave no state behind.
// Then only a hook that goes by the guest's name provides the directory for its console.
func TestTestStartOfAGuestWithFirmwareAndAHook(t *testing.T) {
	const (
		disk    = "/var/lib/libvirt/images/u1.img"
		noState = `! find /var/lib/libvirt/swtpm /var/lib/libvirt/qemu/nvram -mindepth 1 2>/dev/null | grep .`
		hook    = `mkdir -p /etc/libvirt/hooks && cd /etc/libvirt/hooks &&
printf '#!/bin/sh\n[ "$1 $2" != "u1 prepare" ] || mkdir -p /srv/consoles\n' >qemu && chmod +x qemu && ` + reloadHooks
	)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	for _, host := range b.hosts {
		onHost(t, b, host, "mkdir -p /srv/consoles")
	}
	onHost(t, b, "h1", "truncate -s 16M "+disk+" && virt-install --osinfo debian13 --name u1 --memory 256 --vcpus 1 --import "+
		"--boot uefi --disk "+disk+",format=raw --network bridge=br0 --tpm emulator --noautoconsole "+
		"--serial file,path=/srv/consoles/u1")
	said := saidOn(t, b, "h1", "hamgr check u1 2>&1 || true")
	if t.Log(said); strings.Contains(said, "cannot start") {
		t.Error("a test start has failed")
	}
	onHost(t, b, "h2", `log=$(echo /var/log/libvirt/qemu/hamgr-test-*.log); cat $log >&2
grep -q 'tpmdev emulator' $log && grep -q u1_VARS $log && grep -q reason=destroyed $log && `+noState)

	onHost(t, b, "h2", "rm -r /srv/consoles && "+hook)
	tell(t, b, "h1", "protect", "u1", "--mode", "restart", "--backup", "h2")
	protectedNow(t, b)
	onHost(t, b, "h2", "grep -q 'test start is inconclusive' /var/log/lab/hamgr.log && "+noState)
	powerOff(t, b, "h1")
	awaitOn(t, b, "h2", "virsh domstate u1 | grep -q running")
}
