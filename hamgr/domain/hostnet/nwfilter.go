package hostnet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/internal/wait"
)

// Most of libvirt's network filters need the guest's IPv4 address. Unless the definition names it, libvirt has to find
// it out at each new tap, and applies other rules until then:
//
//   - By default, it passes only IPv4 and ARP, and adopts the source of the first IPv4 packet that has one.
//   - With DHCP snooping, it passes only DHCP, and adopts the addresses that it sees a server grant.
//
// Both drop RARP. A guest that continues with its memory also has no reason to ask for its lease again.

const discardPort, dhcpServerPort, dhcpClientPort = 9, 67, 68

// anonymousFrame returns an empty UDP broadcast from 0.0.0.0, which passes those rules and teaches them nothing. It has
// the ports of DHCP only if it needs them, because switches may inspect such packets and limit their rate.
func anonymousFrame(card net.HardwareAddr, snooped bool) []byte {
	if snooped {
		return udpFrame(card, broadcast, dhcpClientPort, dhcpServerPort, gopacket.Payload{})
	}
	return udpFrame(card, broadcast, discardPort, discardPort, gopacket.Payload{})
}

// udpFrame returns a datagram from 0.0.0.0 to 255.255.255.255.
func udpFrame(from, to net.HardwareAddr, fromPort, toPort layers.UDPPort, payload gopacket.SerializableLayer) []byte {
	header := layers.Ethernet{SrcMAC: from, DstMAC: to, EthernetType: layers.EthernetTypeIPv4}
	ip := &layers.IPv4{Version: 4, TTL: 1, Protocol: layers.IPProtocolUDP, SrcIP: net.IPv4zero, DstIP: net.IPv4bcast}
	udp := &layers.UDP{SrcPort: fromPort, DstPort: toPort}
	_ = udp.SetNetworkLayerForChecksum(ip)               // This fails only for layers other than IPv4 and IPv6.
	frame, _ := ethernet.Frame(header, ip, udp, payload) // This fails only for MAC addresses of another length.
	return frame
}

// leaseFile is where libvirt's DHCP snooping records its leases. libvirt has no API for them.
var leaseFile = "/run/libvirt/network/nwfilter.leases"

// SnoopedLeases returns the leases that libvirt's DHCP snooping has seen at a guest's interfaces. AnnounceAddresses
// passes them to the filters on another host.
func SnoopedLeases(uuid string, nics []NIC) (leases []apiv1.SourceAddress, _ error) {
	if !slices.ContainsFunc(nics, func(n NIC) bool { return n.Snooped }) {
		return nil, nil
	}
	text, err := os.ReadFile(leaseFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the leases of libvirt's DHCP snooping: %w", err)
	}
	for _, n := range nics {
		leases = append(leases, parseLeases(string(text), uuid, n.MAC, time.Now())...)
	}
	return leases, nil
}

// parseLeases returns the current leases of one interface. Each line has the end of a lease, the guest's UUID joined to
// the MAC address, the leased address and that of the server. libvirt appends a line to renew or to end a lease.
func parseLeases(text, uuid, mac string, now time.Time) (leases []apiv1.SourceAddress) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) != 4 || !strings.EqualFold(fields[1], uuid+"-"+mac) {
			continue
		}
		expires, err := strconv.ParseUint(fields[0], 10, 64)
		ip, _ := netip.ParseAddr(fields[2])
		if err != nil || !ip.Is4() {
			continue
		}
		leases = slices.DeleteFunc(leases, func(l apiv1.SourceAddress) bool { return l.Lease == ip })
		if end := int64(min(expires, math.MaxInt64)); end > now.Unix() {
			leases = append(leases, apiv1.SourceAddress{NIC: mac, MAC: mac, Lease: ip, Expires: end})
		}
	}
	return leases
}

// grantLeases makes libvirt's DHCP snooping permit what it has permitted on the guest's previous host, for the rest of
// each lease. libvirt watches the tap for a server's acknowledgements. The guest ignores these, because they are sent to
// another MAC address.
func grantLeases(ctx context.Context, n NIC, used []apiv1.SourceAddress) error {
	const longest = 1 << 30 // seconds; older versions of libvirt add this to the time in 32 bits
	card, _ := net.ParseMAC(n.MAC)
	var frames [][]byte
	for _, s := range used {
		if now := time.Now().Unix(); n.Snooped && s.NIC == n.MAC && s.Lease.Is4() && s.Expires > now {
			frames = append(frames, acknowledgement(card, s.Lease, uint32(min(s.Expires-now, longest))))
		}
	}
	if len(frames) == 0 {
		return nil
	}

	tap, err := openDevice(n.Tap)
	if err != nil {
		return err
	}
	defer tap.Close()
	const limit, interval = 10 * time.Second, 10 * time.Millisecond
	wait.Within(ctx, limit, interval, func() bool {
		err = writeFrames(tap, frames) // This fails while the tap is still muted.
		return err == nil
	})
	return err
}

// acknowledgement returns a DHCPACK (RFC 2131) that grants an address to a card.
func acknowledgement(card net.HardwareAddr, ip netip.Addr, seconds uint32) []byte {
	return udpFrame(querierMAC, querierMAC, dhcpServerPort, dhcpClientPort, &layers.DHCPv4{
		Operation: layers.DHCPOpReply, HardwareType: layers.LinkTypeEthernet, ClientHWAddr: card, YourClientIP: ip.AsSlice(),
		Options: layers.DHCPOptions{
			layers.NewDHCPOption(layers.DHCPOptMessageType, []byte{byte(layers.DHCPMsgTypeAck)}),
			layers.NewDHCPOption(layers.DHCPOptLeaseTime, binary.BigEndian.AppendUint32(nil, seconds)),
		},
	})
}
