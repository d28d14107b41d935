package hostnet

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

// announceDelays are the pauses between the four announcements. The last one must come after the switches have reacted
// to a port that came up.
var announceDelays = []time.Duration{50 * time.Millisecond, 150 * time.Millisecond, 250 * time.Millisecond}

// announceWindow is how long after its arrival a guest may be announced. On a stalled host, a later announcement could
// be wrong. Within this time the guest cannot have a new replica, so it cannot have moved again.
const announceWindow = 600 * time.Millisecond

// AnnounceAll calls Announce for all interfaces of a guest concurrently, in each of their VLANs. It also makes the
// guest report its multicast groups.
func AnnounceAll(ctx context.Context, nics []NIC, arrived time.Time) error {
	var wg sync.WaitGroup
	errs := make([]error, len(nics))
	for i, n := range nics {
		wg.Go(func() { errs[i] = announceNIC(ctx, n, arrived) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// announceNIC sends the queries twice, because the guest or the switch may not be ready for the first ones.
func announceNIC(ctx context.Context, n NIC, arrived time.Time) error {
	queries, err := groupQueries()
	if err != nil {
		return err
	}
	tap, err := openDevice(n.Tap)
	if err == nil {
		defer tap.Close() // Closing takes milliseconds, so it must not precede the announcement.
		queries = n.Port.inEachVLAN(queries...)
		_ = writeFrames(tap, queries) // This fails while the tap is still muted.
		err = errors.Join(announce(ctx, n, arrived), writeFrames(tap, queries))
	}
	if err != nil {
		return fmt.Errorf("announce %s on %s: %w", n.MAC, n.Tap, err)
	}
	return nil
}

// AnnounceAddresses complements AnnounceAll. It announces the other addresses that the guest has used, as soon as its
// bridge port forwards. If that takes time, it also repeats what the port has dropped of AnnounceAll.
//
// The frames enter at the tap. Frames from the bridge would reach the guest too, whose own bridge would then look for
// its containers outside. They pass the guest's output buffer and gate, so they are safe to send at any time.
func AnnounceAddresses(ctx context.Context, n NIC, used []apiv1.SourceAddress) error {
	ctx, cancel := context.WithTimeout(ctx, MaxBlocked)
	defer cancel()
	wasBlocked := false
	err := wait.Until(ctx, PortInterval, func() bool {
		blocked, _ := BlockedPort(ctx, []NIC{n}) // When in doubt, an announcement does no harm.
		wasBlocked = wasBlocked || blocked != ""
		return blocked == ""
	})
	if err != nil {
		return err
	}
	if !wasBlocked {
		return announceSources(ctx, n, used, nil)
	}

	own, err := net.ParseMAC(n.MAC)
	if err != nil {
		return err
	}
	return errors.Join(announceSources(ctx, n, used, n.Port.inEachVLAN(rarpFrame(own))), greetGuest(n))
}

// greetGuest tells a guest about its gateway on this host, and asks it for its multicast groups.
func greetGuest(n NIC) error {
	queries, err := groupQueries()
	if err != nil {
		return err
	}
	bridge := BridgeOf(n.Tap)
	if n.OpenVSwitch {
		bridge = n.Bridge
	}
	device, err := rtnl.Interface(bridge)
	if err != nil {
		return err
	}
	return errors.Join(sendFrames(bridge, gatewayFrames(device)), sendFrames(n.Tap, n.Port.inEachVLAN(queries...)))
}

// announceSources sends frames, and an announcement of each used address, as if they came from the guest.
func announceSources(ctx context.Context, n NIC, used []apiv1.SourceAddress, frames [][]byte) error {
	for mac, vlan := range sourcesOf(n, used) {
		frame := rarpFrame(mac)
		if vlan != 0 {
			frame = withTag(frame, vlan)
		}
		frames = append(frames, frame)
	}
	if len(frames) == 0 {
		return nil
	}
	asGuest, err := input.Inject(n.Tap)
	if err != nil {
		return err
	}
	defer asGuest.Close()
	return repeatAnnouncement(ctx, time.Now(), func() error { return writeFrames(asGuest, frames) })
}

// Announce tells the switches that a guest is now on this host. It broadcasts four RARP requests (RFC 903) from the
// guest's MAC address within half a second, as QEMU does after a migration. dev is a bridge or the guest's tap. For a
// tap, the requests are sent through its bridge, and the bridge's own forwarding table is updated too.
func Announce(ctx context.Context, dev, mac string, arrived time.Time) error {
	if err := announce(ctx, NIC{Tap: dev, MAC: mac}, arrived); err != nil {
		return fmt.Errorf("announce %s on %s: %w", mac, dev, err)
	}
	return nil
}

func announce(ctx context.Context, n NIC, arrived time.Time) error {
	guest, err := net.ParseMAC(n.MAC)
	if err != nil {
		return err
	}
	bridge, err := netlink.LinkByName(cmp.Or(BridgeOf(n.Tap), n.Tap))
	if err != nil {
		return err
	}
	attached, sender := bridge.Attrs().Name != n.Tap, bridge.Attrs().Name
	if attached && isBridge(bridge) {
		if err := updateBridge(n.Tap, guest); err != nil {
			return err
		}
	}
	if n.OpenVSwitch {
		sender = n.Bridge
	}
	device, err := rtnl.Interface(sender)
	if err != nil {
		return err
	}
	asHost, err := openDevice(sender)
	if err != nil {
		return err
	}
	defer asHost.Close()
	asGuest := asHost
	if n.OpenVSwitch || attached && !isPlain(bridge) {
		if asGuest, err = input.Inject(n.Tap); err != nil {
			return err
		}
		defer asGuest.Close()
	}
	requests, gateways := n.Port.inEachVLAN(rarpFrame(guest)), gatewayFrames(device)
	return repeatAnnouncement(ctx, arrived, func() error {
		return errors.Join(writeFrames(asGuest, requests), writeFrames(asHost, gateways))
	})
}

// gatewayFrames returns ARP announcements (RFC 5227, section 3) of the host's IPv4 addresses on a bridge. If each host
// is the gateway for its guests, as on libvirt's default network, the guest would otherwise keep using its former host.
func gatewayFrames(bridge *net.Interface) (frames [][]byte) {
	addrs, err := bridge.Addrs()
	if err != nil || len(bridge.HardwareAddr) != 6 || bridge.Flags&net.FlagUp == 0 {
		return nil
	}
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil {
			frames = append(frames, gratuitousARPFrame(bridge.HardwareAddr, n.IP))
		}
	}
	return frames
}

// repeatAnnouncement calls send immediately and after each of announceDelays, but only within announceWindow.
func repeatAnnouncement(ctx context.Context, arrived time.Time, send func() error) error {
	for i := 0; time.Since(arrived) < announceWindow; i++ {
		if err := send(); err != nil || i == len(announceDelays) {
			return err
		}
		if err := wait.Sleep(ctx, announceDelays[i]); err != nil {
			return err
		}
	}
	return nil
}

// updateBridge tells the tap's bridge that the guest is behind the tap, unless learning is disabled on that port. A
// bridge learns nothing from frames that the host sends on it. Until the guest itself sent something, the bridge would
// drop the frames for it that arrive from the port where the guest used to be.
func updateBridge(tap string, guest net.HardwareAddr) error {
	link, err := netlink.LinkByName(tap)
	if err != nil {
		return err
	}
	if port, err := rtnl.LinkGetProtinfo(link); err != nil || !port.Learning {
		return err
	}
	// Linux refuses the entry while a spanning tree blocks the port. AnnounceAddresses waits for such a port.
	if err := addForwardingEntry(link, guest); !errors.Is(err, unix.EPERM) {
		return err
	}
	return nil
}

// addForwardingEntry makes a bridge behave as if a frame from mac had just arrived at the port.
func addForwardingEntry(port netlink.Link, mac net.HardwareAddr) error {
	return netlink.NeighSet(&netlink.Neigh{
		LinkIndex: port.Attrs().Index, HardwareAddr: mac,
		Family: unix.AF_BRIDGE, State: netlink.NUD_REACHABLE, Flags: netlink.NTF_MASTER,
	})
}

var broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// rarpFrame returns a reverse ARP request in which mac asks for its own IP address.
func rarpFrame(mac net.HardwareAddr) []byte {
	const reverseRequest = 3
	return arpFrame(unix.ETH_P_RARP, reverseRequest, mac, mac, net.IPv4zero)
}

// gratuitousARPFrame returns an ARP request for the sender's own IP address, which updates its neighbours' caches.
func gratuitousARPFrame(mac net.HardwareAddr, ip net.IP) []byte {
	const request = 1
	return arpFrame(unix.ETH_P_ARP, request, mac, make(net.HardwareAddr, 6), ip)
}

// arpFrame returns a broadcast frame with an ARP (RFC 826) or RARP packet, padded to Ethernet's minimum of 60 bytes.
func arpFrame(etherType, operation uint16, sender, target net.HardwareAddr, ip net.IP) []byte {
	b := binary.BigEndian.AppendUint16(slices.Concat[[]byte](broadcast, sender), etherType)
	b = append(b, 0, 1, 8, 0, 6, 4) // the types and lengths of Ethernet and IPv4 addresses
	b = binary.BigEndian.AppendUint16(b, operation)
	b = slices.Concat[[]byte](b, sender, ip.To4(), target, ip.To4())
	return append(b, make([]byte, 60-len(b))...)
}

// A switch that snoops IGMP and MLD keeps sending a guest's multicast traffic to its previous host, until the guest
// reports its groups again. Only virtio-net tells a guest that it has moved, so the host sends it a general query.
//
// The queries have the newest versions, because an older one would switch the guest to that version. Their source
// addresses never win the election of a querier, in case the guest is a router.

// querierMAC is the source of the queries. It is locally administered.
var querierMAC = net.HardwareAddr{0x02, 'h', 'a', 'm', 'g', 'r'}

// igmpQuery is a general query (RFC 3376, section 4.1) with its checksum. Like the MLD query, it asks for a report
// within 100 ms, and has the default robustness and query interval.
var igmpQuery = gopacket.Payload{0x11, 1, 0xec, 0x81, 0, 0, 0, 0, 2, 125, 0, 0}

// groupQueries returns the queries for IPv4 and IPv6. They must be sent only to the guest, not to the network.
func groupQueries() ([][]byte, error) {
	const routerAlert = 148
	igmp, err := ethernet.Frame(
		layers.Ethernet{SrcMAC: querierMAC, DstMAC: []byte{1, 0, 0x5e, 0, 0, 1}, EthernetType: layers.EthernetTypeIPv4},
		&layers.IPv4{
			Version: 4, TOS: 0xc0, TTL: 1, Protocol: layers.IPProtocolIGMP, SrcIP: net.IPv4zero, DstIP: net.IPv4allsys,
			Options: []layers.IPv4Option{{OptionType: routerAlert, OptionLength: 4, OptionData: []byte{0, 0}}},
		}, igmpQuery)
	if err != nil {
		return nil, err
	}
	ip := &layers.IPv6{
		Version: 6, HopLimit: 1, NextHeader: layers.IPProtocolIPv6HopByHop,
		SrcIP: net.ParseIP("fe80::ffff:ffff:ffff:ffff"), DstIP: net.IPv6linklocalallnodes,
	}
	hopByHop := gopacket.Payload{byte(layers.IPProtocolICMPv6), 0, 5, 2, 0, 0, 1, 0} // a router alert, and padding
	icmp := &layers.ICMPv6{TypeCode: layers.ICMPv6TypeMLDv1MulticastListenerQueryMessage << 8}
	_ = icmp.SetNetworkLayerForChecksum(ip) // fails only for layers other than IPv4 and IPv6
	allNodes := []byte{0x33, 0x33, 0, 0, 0, 1}
	mld, err := ethernet.Frame(
		layers.Ethernet{SrcMAC: querierMAC, DstMAC: allNodes, EthernetType: layers.EthernetTypeIPv6},
		ip, hopByHop, icmp, &layers.MLDv2MulticastListenerQueryMessage{
			MaximumResponseCode: 100, MulticastAddress: net.IPv6zero,
			QueriersRobustnessVariable: 2, QueriersQueryIntervalCode: 125,
		})
	return [][]byte{igmp, mld}, err
}

// deviceWriter sends frames out of a network device.
type deviceWriter struct{ *packet.Conn }

func openDevice(name string) (io.WriteCloser, error) {
	device, err := rtnl.Interface(name)
	if err != nil {
		return nil, err
	}
	c, err := packet.Listen(device, packet.Raw, 0, nil) // With protocol 0, the socket receives nothing.
	if err != nil {
		return nil, err
	}
	return deviceWriter{c}, nil
}

func (w deviceWriter) Write(frame []byte) (int, error) {
	return w.WriteTo(frame, &packet.Addr{HardwareAddr: broadcast})
}

func sendFrames(device string, frames [][]byte) error {
	w, err := openDevice(device)
	if err != nil {
		return err
	}
	defer w.Close()
	return writeFrames(w, frames)
}

func writeFrames(w io.Writer, frames [][]byte) error {
	for _, f := range frames {
		if _, err := w.Write(f); err != nil {
			return err
		}
	}
	return nil
}

// isPlain reports whether a frame that the host sends on a bridge's own device reaches the networks of all its guests.
// On any other bridge, the frame must enter at the guest's tap (input.Inject), which takes longer to set up.
func isPlain(bridge netlink.Link) bool { return isBridge(bridge) && !filtersVLANs(bridge) }
