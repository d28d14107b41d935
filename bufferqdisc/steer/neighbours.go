package steer

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/packet"

	"github.com/hamgr/hamgr/bufferqdisc/input"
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
// stops being hidden. The frames enter at the tap, so they pass the guest's output buffer and the rules of its port.
func Announce(tap string, mac net.HardwareAddr, addrs []netip.Addr) error {
	if len(mac) != 6 {
		return fmt.Errorf("announce %s: no Ethernet address: %q", tap, mac)
	}
	asGuest, err := input.Inject(tap)
	if err == nil {
		defer asGuest.Close()
		err = announce(asGuest, mac, addrs)
	}
	if err != nil {
		return fmt.Errorf("at %s: %w", tap, err)
	}
	return nil
}

// AnnounceAt is like Announce, but sends the frames through the network interface with the index link.
func AnnounceAt(link int, mac net.HardwareAddr, addrs []netip.Addr) error {
	device, err := openLink(link)
	if err != nil {
		return fmt.Errorf("announce: %w", err)
	}
	defer device.Close()
	return announce(device, mac, addrs)
}

func announce(w io.Writer, mac net.HardwareAddr, addrs []netip.Addr) error {
	for i := range announceCount {
		if i > 0 {
			time.Sleep(announceInterval)
		}
		err := sendEach(w, addrs, func(a netip.Addr) ([]byte, error) { return announcement(mac, a) })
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
	device, err := openLink(link.Index)
	if err == nil {
		defer device.Close()
		err = sendEach(device, addrs, func(a netip.Addr) ([]byte, error) { return query(a, probe) })
	}
	if err != nil {
		return fmt.Errorf("ask at %s: %w", tap, err)
	}
	return nil
}

// linkWriter sends frames out of a network interface.
type linkWriter struct{ *packet.Conn }

func openLink(index int) (linkWriter, error) {
	conn, err := packet.Listen(&net.Interface{Index: index}, packet.Raw, 0, nil) // protocol 0 receives nothing
	if err != nil {
		return linkWriter{}, fmt.Errorf("open a packet socket (needs CAP_NET_RAW): %w", err)
	}
	return linkWriter{conn}, nil
}

func (w linkWriter) Write(frame []byte) (int, error) {
	return w.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]})
}

// sendEach builds one frame for each address, and writes it to w.
func sendEach(w io.Writer, addrs []netip.Addr, build func(netip.Addr) ([]byte, error)) error {
	for _, a := range addrs {
		frame, err := build(a.Unmap())
		if err != nil {
			return fmt.Errorf("build a frame for %s: %w", a, err)
		}
		if _, err := w.Write(frame); err != nil {
			return fmt.Errorf("send a frame for %s: %w", a, err)
		}
	}
	return nil
}
