//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// vlanAwareBridge makes br0 carry VLAN 20 beside its untagged traffic.
const vlanAwareBridge = `modprobe 8021q && ip link set br0 type bridge vlan_filtering 1 && bridge vlan add dev eth1 vid 20`

// vlanRouter forwards between the untagged network and g1 in VLAN 20, because the client's kernel has no VLANs.
const vlanRouter = `set -e
modprobe 8021q
ip link add link br0 name vlan20 up type vlan id 20
ip addr add 10.78.0.20/32 dev vlan20
ip route add ` + guestAddr + ` dev vlan20
sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.br0.proxy_arp=1 net.ipv4.conf.vlan20.proxy_arp=1`

// TestFailoverInAVLAN has libvirt put the guest into a VLAN, which must follow it to the backup host.
func TestFailoverInAVLAN(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.UML}, 3)
	onHost(t, b, "h1", vlanAwareBridge)
	onHost(t, b, "h2", vlanAwareBridge)
	onHost(t, b, "h3", vlanRouter)
	must(t, b.WriteDomain(b.g1(128)))
	onHost(t, b, "h1", `sed 's,</interface>,<vlan><tag id="20"/></vlan>&,' /opt/hamgr/guest/g1.xml >/tmp/g1.xml &&
virsh -q define /tmp/g1.xml && virsh -q start g1`)
	must(t, b.WaitPing(t.Context(), guestAddr))
	c := protect(t, b, "--backup", "h2")

	powerOff(t, b, protectedNow(t, b).Primary)
	runsOn(t, b, "h2")
	waitAnswers(t, c, 20)
	verdict(t, c)
	onHost(t, b, "h2", `bridge vlan show dev $(virsh -q domiflist g1 | awk '{print $1}') | grep -w '20 PVID'`)
}
