package hostnet

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/internal/sysfile"
	"github.com/hamgr/hamgr/internal/wait"
)

// The host's firewall can drop frames that a bridge forwards. With br_netfilter, even the rules for routed packets
// apply, and Docker sets those to drop everything but its own traffic. Rules take too many forms to analyse, so Filters
// adds two temporary ports to the bridge, and sends a packet of each protocol from one to the other.

// testPacket is a harmless packet of one protocol that a host may filter.
type testPacket struct {
	name      string
	etherType uint16
	sysctl    string // the setting in net.bridge that passes this protocol to the rules for routed packets
	payload   string
}

// markerEtherType is reserved for experiments (IEEE 802, 9.2.4), so only a rule for all frames of a bridge matches it.
const markerEtherType = 0x88b5

// testPackets is one round of the test, and ends with the marker. The IP packets are empty UDP datagrams to the discard
// port (RFC 863). The IPv4 addresses are reserved for documentation (RFC 5737). The IPv6 addresses are link-local,
// because hosts drop IPv6 packets whose source they have no route to.
var testPackets = []testPacket{
	{"IPv4", unix.ETH_P_IP, "bridge-nf-call-iptables",
		"\x45\x00\x00\x1c\x00\x00\x00\x00\x40\x11\xf6\xcd" + // IPv4 header
			"\xc0\x00\x02\x01" + "\xc0\x00\x02\x02" + // 192.0.2.1 to 192.0.2.2
			"\x00\x09\x00\x09\x00\x08\x00\x00"}, // UDP header
	{"IPv6", unix.ETH_P_IPV6, "bridge-nf-call-ip6tables",
		"\x60\x00\x00\x00\x00\x08\x11\x40" + // IPv6 header
			"\xfe\x80\x00\x00\x00\x00\x00\x00\x00\x00hamg\x00\x01" + // source
			"\xfe\x80\x00\x00\x00\x00\x00\x00\x00\x00hamg\x00\x02" + // destination
			"\x00\x09\x00\x09\x00\x08\x57\x36"}, // UDP header
	{"ARP", unix.ETH_P_ARP, "bridge-nf-call-arptables",
		string(gratuitousARPFrame(make(net.HardwareAddr, 6), net.IPv4(192, 0, 2, 1))[ethernetHeaderLen:])},
	{"", markerEtherType, "", "hamgr"},
}

const (
	// A round of test packets is sent every roundInterval. A protocol counts as dropped if none of its packets has
	// arrived after requiredRounds markers, or after testTimeout.
	roundInterval  = 20 * time.Millisecond
	requiredRounds = 3
	testTimeout    = 2 * time.Second
	// maxForwardDelay is the longest spanning tree forward delay with which a bridge is still tested.
	maxForwardDelay = 5 * time.Second
)

// Filters returns the result of CheckFilters as a text.
func Filters(ctx context.Context, bridge string) (string, error) {
	found, err := CheckFilters(ctx, bridge)
	return found.String(), err
}

// CheckFilters tests a bridge, and returns which protocols the host's firewall drops on it. It finds nothing if
// spanning tree would block the test ports for too long.
func CheckFilters(ctx context.Context, bridge string) (finding.List, error) {
	if link, err := netlink.LinkByName(bridge); err == nil && isOpenVSwitch(link) {
		return nil, nil // Its frames bypass the firewall.
	}
	dropped, err := testBridge(ctx, bridge)
	if err != nil {
		return nil, fmt.Errorf("test bridge %s: %w", bridge, err)
	}
	var names, sysctls []string
	for _, p := range dropped {
		if p.etherType != markerEtherType {
			names = append(names, p.name)
		}
		if sysfile.Number("/proc/sys/net/bridge", p.sysctl) != 0 {
			sysctls = append(sysctls, "net.bridge."+p.sysctl+"=0")
		}
	}
	protocols := strings.Join(names, " and ")
	switch {
	case protocols == "":
		return nil, nil
	case len(sysctls) < len(dropped): // br_netfilter cannot explain all of the losses.
		return finding.List{finding.Warn(finding.BridgeFilters,
			"a bridge filter (nft list ruleset bridge, ebtables-save) drops %s packets that %s forwards",
			protocols, bridge).Advise("add a rule that accepts them")}, nil
	}
	return finding.List{finding.Warn(finding.BridgeFilters, "the firewall drops %s packets that %s forwards "+
		"(br_netfilter passes them to iptables and nftables)", protocols, bridge).
		Advise("accept them in the FORWARD chain, or run sysctl -w %s", strings.Join(sysctls, " "))}, nil
}

// testBridge returns the test packets that do not get from one port of the bridge to another.
func testBridge(ctx context.Context, bridge string) (dropped []testPacket, err error) {
	link, err := netlink.LinkByName(bridge)
	if err != nil {
		return nil, err
	}
	delay, err := rtnl.ForwardDelay(link)
	if err != nil || delay > maxForwardDelay {
		return nil, err
	}

	sender, _, err := addTestPort(link)
	if err != nil {
		return nil, err
	}
	defer sender.Close()
	receiver, receiverPort, err := addTestPort(link)
	if err != nil {
		return nil, err
	}
	defer receiver.Close()

	// These are not the ports' own addresses, because a bridge does not forward frames to those. The bridge is told
	// where the destination is, so it does not flood the frames, and nothing leaves the host.
	source, destination := net.HardwareAddr{2, 'h', 'a', 'm', 'g', 1}, net.HardwareAddr{2, 'h', 'a', 'm', 'g', 2}
	addresses := slices.Concat(destination, source)
	static := &netlink.Neigh{ // A port that a spanning tree blocks accepts no other kind of entry.
		LinkIndex: receiverPort.Attrs().Index, HardwareAddr: destination,
		Family: unix.AF_BRIDGE, State: netlink.NUD_NOARP, Flags: netlink.NTF_MASTER,
	}
	if err := netlink.NeighSet(static); err != nil {
		return nil, err
	}

	testCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(testCtx, func() { receiver.Close() })()
	go func() {
		for testCtx.Err() == nil {
			for _, p := range testPackets {
				header := binary.BigEndian.AppendUint16(slices.Clone(addresses), p.etherType)
				_, _ = sender.Write(append(header, p.payload...)) // A failed write shows as a dropped packet.
			}
			_ = wait.Sleep(testCtx, roundInterval) // The loop checks testCtx.
		}
	}()

	dropped = slices.Clone(testPackets)
	frame, rounds := make([]byte, 1<<16), 0
	err = sockets.ReadUntil(receiver, time.Now().Add(2*delay+testTimeout), func() (bool, error) {
		n, err := receiver.Read(frame)
		if n < ethernetHeaderLen || !bytes.HasPrefix(frame, addresses) {
			return false, err
		}
		etherType := binary.BigEndian.Uint16(frame[etherTypeOffset:])
		dropped = slices.DeleteFunc(dropped, func(p testPacket) bool { return p.etherType == etherType })
		if etherType == markerEtherType { // Frames stay in order, so the rest of this round has arrived or was dropped.
			rounds++
		}
		return len(dropped) == 0 || rounds == requiredRounds, nil
	})
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil {
		return nil, err
	}
	return dropped, context.Cause(ctx)
}
