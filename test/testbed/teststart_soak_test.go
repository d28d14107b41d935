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
printf '#!/bin/sh\n: state="waiting"\n%s\n' '`+script+`' >qemu && chmod +x qemu && `+reloadHooks)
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
