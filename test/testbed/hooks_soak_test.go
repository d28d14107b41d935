//go:build soak

package testbed

import (
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// manualsHook returns the example in "libvirt hooks".
func manualsHook(t *testing.T) string {
	page, err := os.ReadFile("../../docs/reference/limits.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## libvirt hooks\n")
	_, script, _ := strings.Cut(section, "```sh\n")
	script, _, found := strings.Cut(script, "```")
	if !found {
		t.Fatal("the manual has no example of a hook")
	}
	return script
}

// TestManualsHookFollowsTheGuest runs that example on all hosts, beside a hook that deletes its entry on any host.
func TestManualsHookFollowsTheGuest(t *testing.T) {
	const (
		registry = SharedStorage + "/registry"
		simple   = `#!/bin/sh
grep -q 'state="waiting"' && exit 0
case $2 in
started) touch /etc/hooked && hostname >/srv/registry/simple-$1 ;; # hamgr's own /etc is read-only.
stopped) rm /srv/registry/simple-$1 ;;
esac
`
		unaware = "/etc/libvirt/hooks/qemu.d/log"
	)
	for _, mode := range []string{"buffer", "restart"} {
		t.Run(mode, func(t *testing.T) {
			b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
			for _, host := range b.hosts {
				onHost(t, b, host, "set -e; mkdir -p /etc/libvirt/hooks/qemu.d /srv "+registry+"; ln -sfn "+registry+" /srv/registry\n"+
					"cd /etc/libvirt/hooks\ncat >qemu <<'END'\n"+manualsHook(t)+"END\ncat >qemu.d/simple <<'END'\n"+simple+"END\n"+
					"chmod +x qemu qemu.d/simple; "+reloadHooks)
			}
			runsOn := func(host string) {
				t.Helper()
				awaitOn(t, b, host, `cd /srv/registry && [ "$(cat g1 simple-g1 | xargs)" = "$(hostname) $(hostname)" ]`)
				onHost(t, b, host, `test -d /run/guests/g1 && [ "$(ls /srv/registry | xargs)" = "g1 simple-g1" ]`)
			}
			startForRestart(t, b, false)
			tell(t, b, "h1", "protect", "g1", "--mode", mode)
			p := protectedNow(t, b)
			third := thirdHost(p)
			runsOn("h1")

			onHost(t, b, third, `printf '#!/bin/sh\necho $1 >>/root/hook.log\n' >`+unaware+" && chmod +x "+unaware)
			tell(t, b, "h1", "explain", "g1")
			tell(t, b, "h1", "check", "g1")
			onHost(t, b, third, "grep -q ^hamgr-test- /root/hook.log && ! grep -qx g1 /root/hook.log && rmdir /run/guests/g1 /run/guests")
			runsOn("h1")
			if mode == "buffer" {
				awaitOn(t, b, "h1", "hamgr status 2>&1 | grep -q "+unaware)
			}
			onHost(t, b, third, "rm "+unaware)
			awaitOn(t, b, "h1", "! hamgr status 2>&1 | grep -q "+unaware)

			tell(t, b, "h1", "move", "g1", p.Backup)
			moved := protectedNow(t, b)
			runsOn(p.Backup)

			powerOff(t, b, moved.Primary)
			awaitGuest(t, b, "the failover", func(g apiv1.ProtectionStatus) bool {
				return g.Primary == moved.Backup && g.Phase == core.Protected
			})
			runsOn(moved.Backup)
			tell(t, b, moved.Backup, "stop", "g1", "--force")
			awaitOn(t, b, moved.Backup, `[ -z "$(ls /srv/registry/)" ] && ! test -e /run/guests/g1`)
		})
	}
}
