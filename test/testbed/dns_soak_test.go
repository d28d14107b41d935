//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestFailoverWithoutDNS follows the advice of hamgr check while the name server drops all queries. The failover that
// follows must not send any.
func TestFailoverWithoutDNS(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	g := b.g1(128)
	g.Disks = []image.Disk{{Format: "qcow2", Idle: true}}
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	onHost(t, b, "client", "iptables -A INPUT -p udp --dport 53 -j DROP")
	const noQueries = `iptables -vS INPUT | grep 'dport 53 -c 0 0'`
	onHost(t, b, "h2", `set -e; echo 127.0.0.1 localhost > /etc/hosts
printf 'nameserver 10.77.0.100\noptions timeout:1 attempts:1\n' > /etc/resolv.conf; virsh hostname`)
	onHost(t, b, "client", "! "+noQueries)

	onHost(t, b, "h2", `set -e; fix=$(hamgr check | grep -o "echo .* >> /etc/hosts"); eval "$fix"
! hamgr check | grep /etc/hosts`)
	onHost(t, b, "client", "iptables -Z")
	powerOff(t, b, "h1")
	awaitOn(t, b, "h2", "hamgr events g1 | grep 'began to boot'")
	must(t, b.WaitPing(t.Context(), guestAddr))
	t.Log(tell(t, b, "h2", "events", "g1"))
	onHost(t, b, "client", noQueries)
}
