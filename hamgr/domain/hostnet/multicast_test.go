package hostnet

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
)

// The guest is this kernel in another namespace, behind a snooping bridge. Like an e1000e, its veth does not tell it
// about a move.
func TestGuestRejoinsItsGroups(t *testing.T) {
	guest, host := bridge.NewHost(t), bridge.NewHost(t)
	must := host.Must
	must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: bridge.Named("br0"), MulticastSnooping: new(true)}))
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("eth1"), PeerName: "switch"}))
	must(netlink.LinkAdd(&netlink.Veth{
		LinkAttrs: bridge.Named("vnet0"), PeerName: "eth0", PeerNamespace: netlink.NsFd(guest.Space),
	}))
	must(bridge.PlugIn("br0", "eth1"))
	must(bridge.PlugIn("br0", "vnet0"))
	host.Up("br0", "switch")
	guest.Enter()
	guest.Up("eth0")
	card, err := net.InterfaceByName("eth0")
	must(err)
	groups := map[string]net.IP{"192.0.2.2/24": {239, 1, 2, 3}, "fe80::2/64": net.ParseIP("ff05::123")}
	for address, group := range groups {
		guest.Enter()
		a, err := netlink.ParseAddr(address)
		must(err)
		a.Flags = unix.IFA_F_NODAD
		must(netlink.AddrAdd(guest.Link("eth0"), a))
		member, err := net.ListenMulticastUDP("udp", card, &net.UDPAddr{IP: group})
		must(err)
		defer member.Close()

		host.Enter()
		record := append([]byte{2, 0, 0, 0}, group...) // Only the answer to a query has the type MODE_IS_EXCLUDE.
		awaitFrame(host, "switch", "a report for "+group.String(), func() {
			must(announceNIC(t.Context(), NIC{Tap: "vnet0", MAC: card.HardwareAddr.String()}, time.Time{}))
		}, func(frame []byte) bool {
			if bytes.HasPrefix(frame[sourceOffset:], querierMAC) {
				t.Error("got a query on the network, want it only at the guest")
			}
			return bytes.Contains(frame, record)
		})
	}
}
