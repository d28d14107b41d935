package hostnet

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/sysfile"
	"github.com/hamgr/hamgr/internal/wait"
)

// A bridge forwards what its host's firewall accepts. With br_netfilter, the rules for routed packets apply, too, and Docker has them drop what is not its
// own. Rules have many forms, so nobody reads them here: a packet of each kind is sent from one port to another.

// packetKind is one that a host may filter on its bridges.
type packetKind struct {
	name   string
	typ    uint16 // of Ethernet
	call   string // the setting by which the rules for routed packets apply
	packet string
}

// other is no protocol that anybody uses: the range for experiments (IEEE 802, 9.2.4). Only rules for all frames of a bridge apply to it.
const other = 0x88b5

// packetKinds have empty datagrams to the port for what is to be discarded (RFC 863), between addresses for documentation (RFC 5737), which no host has.
// Hosts drop IPv6 packets of which they do not know the way back, so that one has addresses that each network has.
var packetKinds = []packetKind{
	{"IPv4", unix.ETH_P_IP, "bridge-nf-call-iptables",
		"\x45\x00\x00\x1c\x00\x00\x00\x00\x40\x11\xf6\xcd\xc0\x00\x02\x01\xc0\x00\x02\x02" + "\x00\x09\x00\x09\x00\x08\x00\x00"},
	{"IPv6", unix.ETH_P_IPV6, "bridge-nf-call-ip6tables", "\x60\x00\x00\x00\x00\x08\x11\x40" +
		"\xfe\x80\x00\x00\x00\x00\x00\x00\x00\x00hamg\x00\x01" + "\xfe\x80\x00\x00\x00\x00\x00\x00\x00\x00hamg\x00\x02" + "\x00\x09\x00\x09\x00\x08\x57\x36"},
	{"ARP", unix.ETH_P_ARP, "bridge-nf-call-arptables", string(arp(make(net.HardwareAddr, 6), net.IPv4(192, 0, 2, 1))[14:])},
	{"", other, "", "hamgr"},
}

const (
	// tryFor is how long packets may take through a bridge. A round of them is sent each tryAgain, and counts roundsLeast times.
	tryFor      = 2 * time.Second
	tryAgain    = 20 * time.Millisecond
	roundsLeast = 3
	// delayMost is the longest forward delay of a spanning tree that is waited for.
	delayMost = 5 * time.Second
)

// Filters says what this host drops that a bridge would forward, and what helps; empty: nothing, or a port that is added to this bridge forwards nothing
// for a long while. It tries it between two ports of its own.
func Filters(ctx context.Context, bridge string) (string, error) {
	dropped, err := dropped(ctx, bridge)
	if err != nil {
		return "", fmt.Errorf("test bridge %s: %w", bridge, err)
	}
	var names, settings []string
	for _, k := range dropped {
		if k.typ != other {
			names = append(names, k.name)
		}
		if sysfile.Number("/proc/sys/net/bridge", k.call) != 0 {
			settings = append(settings, "net.bridge."+k.call+"=0")
		}
	}
	kinds := strings.Join(names, " and ")
	switch {
	case kinds == "": // nobody misses the other one
		return "", nil
	case len(settings) < len(dropped):
		return fmt.Sprintf("a bridge filter (nft list ruleset bridge, ebtables -L) drops %s packets that %s forwards; add a rule that accepts them", kinds, bridge), nil
	}
	return fmt.Sprintf("the firewall drops %s packets that %s forwards (br_netfilter passes them to iptables and nftables); "+
		"accept them in the FORWARD chain, or run sysctl -w %s", kinds, bridge, strings.Join(settings, " ")), nil
}

// dropped are the kinds of packets that do not get from one port of a bridge to another.
func dropped(ctx context.Context, bridge string) ([]packetKind, error) {
	link, err := netlink.LinkByName(bridge)
	if err != nil {
		return nil, err
	}
	delay := forwardDelay(bridge)
	if delay > delayMost {
		return nil, nil
	}
	from, _, err := addPort(link)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	to, port, err := addPort(link)
	if err != nil {
		return nil, err
	}
	defer to.Close()
	// No port has these addresses: a bridge keeps what is for its ports. It knows where the second one is, so nothing leaves the host.
	sender, receiver := net.HardwareAddr{2, 'h', 'a', 'm', 'g', 1}, net.HardwareAddr{2, 'h', 'a', 'm', 'g', 2}
	addresses := slices.Concat(receiver, sender)
	if err := learn(port, receiver); err != nil {
		return nil, err
	}
	trying, received := context.WithTimeout(ctx, 2*delay+tryFor)
	defer received()
	defer context.AfterFunc(trying, func() { _ = to.SetReadDeadline(time.Now()) })()
	go func() {
		for trying.Err() == nil {
			for _, k := range packetKinds {
				frame := binary.BigEndian.AppendUint16(slices.Clone(addresses), k.typ)
				_, _ = from.Write(append(frame, k.packet...)) // what does not arrive is told
			}
			_ = wait.For(trying, tryAgain)
		}
	}()
	missing, rounds := slices.Clone(packetKinds), 0
	for b := make([]byte, 1<<16); len(missing) > 0 && rounds < roundsLeast; {
		n, err := to.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil {
			return nil, err
		}
		if n >= 14 && bytes.HasPrefix(b, addresses) {
			typ := binary.BigEndian.Uint16(b[12:])
			missing = slices.DeleteFunc(missing, func(k packetKind) bool { return k.typ == typ })
			if typ == other { // the last of a round: what was sent before it and is not here was dropped, however busy this host is
				rounds++
			}
		}
	}
	return missing, context.Cause(ctx)
}

// forwardDelay is for how long a port of a bridge with a spanning tree listens, and then learns, before it forwards.
func forwardDelay(bridge string) time.Duration {
	dir := filepath.Join("/sys", "class/net", bridge, "bridge")
	if sysfile.Number(dir, "stp_state") == 0 {
		return 0
	}
	return time.Duration(sysfile.Number(dir, "forward_delay")) * 10 * time.Millisecond // in ticks of USER_HZ
}

// addPort adds a tap to a bridge, which is there as long as its file is open. A bridge takes the least MTU and the lowest address of its ports.
func addPort(bridge netlink.Link) (*os.File, netlink.Link, error) {
	tap := &netlink.Tuntap{Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	tap.Name = TapPrefix + "try%d"
	if err := netlink.LinkAdd(tap); err != nil {
		return nil, nil, fmt.Errorf("tap (/dev/net/tun): %w", err)
	}
	port, err := netlink.LinkByName(tap.Name)
	if err == nil {
		high := append(net.HardwareAddr{0xfe}, port.Attrs().HardwareAddr[1:]...)
		err = errors.Join(netlink.LinkSetMTU(port, bridge.Attrs().MTU), netlink.LinkSetHardwareAddr(port, high),
			netlink.LinkSetMaster(port, bridge), netlink.LinkSetUp(port))
	}
	if err != nil {
		tap.Fds[0].Close()
		return nil, nil, fmt.Errorf("port %s: %w", tap.Name, rtnl.InWords(err))
	}
	return tap.Fds[0], port, nil
}
