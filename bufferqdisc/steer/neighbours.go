package steer

import (
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/packet"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// This file sends ARP and neighbour discovery messages on behalf of a group's members, which all have the same IP
// addresses. Only one member is visible to the network at a time, and the others are hidden; see the package comment.

// Announcements are repeated, because switches and hosts may lose one.
const (
	announceCount    = 3
	announceInterval = 100 * time.Millisecond
)

// Announce tells a tap's network, by ARP and neighbour discovery, that addrs now belong to mac. Call it when a member
// stops being hidden. The frames are sent through the tap's bridge, because the guest's own output may be buffered.
func Announce(tap string, mac net.HardwareAddr, addrs []netip.Addr) error {
	if len(mac) != 6 {
		return fmt.Errorf("announce %s: no Ethernet address: %q", tap, mac)
	}
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	t, err := hook.Lookup(h, tap)
	if err != nil {
		return err
	}
	bridge, err := bridgeOf(h, t)
	if err != nil {
		return fmt.Errorf("at %s: %w", tap, err)
	}
	if err := AnnounceAt(bridge, mac, addrs); err != nil {
		return fmt.Errorf("at %s: %w", tap, err)
	}
	return nil
}

// AnnounceAt is like Announce, but sends the frames through the network interface with the index link.
func AnnounceAt(link int, mac net.HardwareAddr, addrs []netip.Addr) error {
	for i := range announceCount {
		if i > 0 {
			time.Sleep(announceInterval)
		}
		err := sendEach(link, addrs, func(a netip.Addr) ([]byte, error) { return announcement(mac, a) })
		if err != nil {
			return fmt.Errorf("announce: %w", err)
		}
	}
	return nil
}

// Ask asks the guest behind a tap whether it has the given addresses. A hidden member replies like any other. Its
// replies do not reach the network, but Tables.Addresses lists them.
//
// Some guests reply only to senders in their own subnet. If probe is true, Ask sends ARP probes (RFC 5227, 2.1.1),
// which have no sender address and which all guests answer. A guest that is itself probing for the address would
// mistake that for a conflict, so probe only guests that have been up for a while.
func Ask(tap string, addrs []netip.Addr, probe bool) error {
	link, err := rtnl.Interface(tap)
	if err != nil {
		return fmt.Errorf("ask at %s: %w", tap, err)
	}
	if err := sendEach(link.Index, addrs, func(a netip.Addr) ([]byte, error) { return query(a, probe) }); err != nil {
		return fmt.Errorf("ask at %s: %w", tap, err)
	}
	return nil
}

// sendEach builds one frame for each address, and sends it through the network interface with the index link.
func sendEach(link int, addrs []netip.Addr, build func(netip.Addr) ([]byte, error)) error {
	conn, err := packet.Listen(&net.Interface{Index: link}, packet.Raw, 0, nil) // protocol 0 receives nothing
	if err != nil {
		return fmt.Errorf("open a packet socket (needs CAP_NET_RAW): %w", err)
	}
	defer conn.Close()
	for _, a := range addrs {
		frame, err := build(a.Unmap())
		if err != nil {
			return fmt.Errorf("build a frame for %s: %w", a, err)
		}
		if _, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]}); err != nil {
			return fmt.Errorf("send a frame for %s: %w", a, err)
		}
	}
	return nil
}
