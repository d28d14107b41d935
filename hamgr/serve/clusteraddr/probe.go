package clusteraddr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/sockets"
)

const (
	// probeTimeout is how long another machine has to answer the ARP probes for an address (RFC 5227, 2.1).
	probeTimeout = time.Second
	probeCount   = 3
	// minFrameSize is the size of the shortest Ethernet frame, without its checksum.
	minFrameSize = 60
)

// probeOwner sends ARP probes for addr on a device, and returns the MAC of the other machine that answers. It returns
// "" if none does, and an error if that could not be determined.
func probeOwner(ctx context.Context, dev string, addr netip.Addr) (string, error) {
	ifi, err := rtnl.Interface(dev)
	if err != nil {
		return "", fmt.Errorf("%s: %w", dev, err)
	}
	if len(ifi.HardwareAddr) != 6 {
		return "", fmt.Errorf("%s is not an Ethernet device, so it cannot probe for %s", dev, addr)
	}

	c, err := packet.Listen(ifi, packet.Raw, unix.ETH_P_ARP, nil)
	if err != nil {
		return "", fmt.Errorf("open an ARP socket on %s to probe for %s: %w", dev, addr, err)
	}
	defer c.Close()

	links, err := rtnl.LinkList()
	if err != nil {
		return "", err
	}
	own := func(hw net.HardwareAddr) bool { // Linux answers ARP on all its interfaces
		return slices.ContainsFunc(links, func(l netlink.Link) bool { return bytes.Equal(l.Attrs().HardwareAddr, hw) })
	}

	owner, err := probe(ctx, c, ifi.HardwareAddr, addr, own)
	if err != nil {
		return "", fmt.Errorf("probe for %s on %s: %w", addr, dev, err)
	}
	return owner, nil
}

// probe sends ARP probes for addr from mac, and returns the first MAC that claims addr and is not one of the host's
// own.
func probe(
	ctx context.Context, c net.PacketConn, mac net.HardwareAddr, addr netip.Addr, own func(net.HardwareAddr) bool,
) (string, error) {
	frame, err := ethernet.ARPRequest(mac, netip.IPv4Unspecified(), addr) // a probe claims no address
	if err != nil {
		return "", err
	}
	frame = append(frame, make([]byte, minFrameSize-len(frame))...)

	buf := make([]byte, 1<<11)
	owner := ""
	readClaim := func() (done bool, err error) {
		n, _, err := c.ReadFrom(buf)
		if err != nil {
			return false, err
		}
		if sender, claimed := arpSender(buf[:n]); claimed == addr && !own(sender) {
			owner = sender.String()
		}
		return owner != "", context.Cause(ctx)
	}
	for i := 0; i < probeCount && ctx.Err() == nil; i++ {
		if _, err := c.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]}); err != nil {
			return "", err
		}
		err := sockets.ReadUntil(c, time.Now().Add(probeTimeout/probeCount), readClaim)
		if !errors.Is(err, os.ErrDeadlineExceeded) { // only a timeout means that nobody has answered
			return owner, err
		}
	}

	return "", context.Cause(ctx)
}

// arpSender returns the sender's MAC and IP address from an ARP frame.
func arpSender(frame []byte) (net.HardwareAddr, netip.Addr) {
	const senderMAC, senderIP, targetMAC, end = 22, 28, 32, 42 // offsets in the frame
	if len(frame) < end {
		return nil, netip.Addr{}
	}
	return net.HardwareAddr(frame[senderMAC:senderIP]), netip.AddrFrom4([4]byte(frame[senderIP:targetMAC]))
}
