package hostnet

import (
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// TestPackets checks that a guest counts as unreachable only once packets for it arrive at the host and are dropped.
// That ends when the cause is fixed, or when packets get through.
func TestPackets(t *testing.T) {
	host := bridge.NewHost(t)
	must := host.Must
	host.Bridge("br0")
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	must(bridge.PlugIn("br0", "eth1"))
	qemu := host.Tap("vnet0", "br0")
	host.Up("switch")
	network, err := rtnl.Interface("switch")
	must(err)
	out, err := packet.Listen(network, packet.Raw, unix.ETH_P_ALL, nil)
	must(err)
	defer out.Close()

	guest, client := net.HardwareAddr{2, 0, 0, 0, 0, 1}, net.HardwareAddr{2, 0, 0, 0, 0, 2}
	arrive := func() {
		for range minDropped {
			_, err := out.WriteTo(bridge.IPFrame(client, guest, false, unix.IPPROTO_UDP, nil, 0,
				false)[bridge.VnetHeader:], &packet.Addr{HardwareAddr: guest})
			must(err)
		}
	}

	call := "/proc/sys/net/bridge/bridge-nf-call-iptables"
	if _, err := os.Stat(call); err != nil {
		t.Skip("this kernel has no br_netfilter:", err)
	}
	must(os.WriteFile(call, []byte("1"), 0))

	reach := Reach{Guest: "g1", NICs: []NIC{{Tap: "vnet0", MAC: guest.String(), Bridge: "br0"}}}
	defer reach.Close()
	for _, c := range []struct {
		what string
		do   func()
		want string
	}{
		{"it begins", func() {}, ""},
		{"it boots, and its bridge looks for it where it was", func() {
			must(addForwardingEntry(host.Link("eth1"), guest))
			arrive()
		}, ""},
		{"it sends something, and nobody else does", func() {
			forward(t, "ip", "drop")
			_, err := unix.Write(qemu, bridge.IPFrame(guest, client, false, unix.IPPROTO_UDP, nil, 0, false))
			must(err)
		}, ""},
		{"the firewall drops what is sent", arrive, "vnet0: the firewall drops IPv4 packets that br0 forwards"},
		{"it does still", func() { reach.monitors[0].testedAt = time.Time{} }, "the firewall drops"},
		{"the firewall is repaired, and there is no traffic", func() {
			forward(t, "ip", "accept")
			reach.monitors[0].testedAt = time.Time{}
		}, ""},
		{"the ports are isolated", func() {
			for _, name := range []string{"eth1", "vnet0"} {
				link, err := netlink.LinkByName(name)
				must(err)
				must(netlink.LinkSetIsolated(link, true))
			}
			reach.monitors[0].testedAt = time.Time{}
			arrive()
		}, "bridge link set dev eth1 isolated off"},
		{"they are still", func() {
			reach.monitors[0].testedAt = time.Time{}
		}, "bridge link set dev eth1 isolated off"},
		{"packets get through", func() {
			link, err := netlink.LinkByName("eth1")
			must(err)
			must(netlink.LinkSetIsolated(link, false))
			arrive()
		}, ""},
		{"a firewall drops some of them", func() { forward(t, "ip", "drop"); arrive() }, ""},
	} {
		c.do()
		for until := time.Now().Add(10 * time.Second); ; { // The packets may take a moment.
			got, err := reach.Look(t.Context(), nil)
			must(err)
			if strings.Contains(got, c.want) && (got == "") == (c.want == "") {
				break
			}
			if time.Now().After(until) {
				t.Fatalf("%s: got %q, want %q", c.what, got, c.want)
			}
		}
	}
}

func TestHeldFramesAreNotDropped(t *testing.T) {
	host := bridge.NewHost(t)
	host.Bridge("br0")
	host.Must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	host.Must(bridge.PlugIn("br0", "eth1"))
	host.Tap("vnet0", "br0")
	host.Up("switch")
	guest, client := net.HardwareAddr{2, 0, 0, 0, 0, 1}, net.HardwareAddr{2, 0, 0, 0, 0, 2}
	reach := Reach{Guest: "g1", NICs: []NIC{{Tap: "vnet0", MAC: guest.String(), Bridge: "br0"}}}
	defer reach.Close()
	look := func() {
		_, err := reach.Look(t.Context(), nil)
		host.Must(err)
	}
	check.Until(t, "counting starts", func() bool { look(); return len(reach.monitors) > 0 })

	hold := input.HoldDevice("vnet0")
	host.Tap(hold, "")
	host.Up(hold)
	redirected := bridge.Socket(t, hold, false)
	check.Until(t, "a held frame counts as forwarded", func() bool {
		_, err := unix.Write(redirected, bridge.IPFrame(client, guest, false, unix.IPPROTO_UDP, nil, 0, false))
		host.Must(err)
		look()
		return reach.Proven()
	})
}
