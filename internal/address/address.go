// Package address keeps a node reachable for the others when its host has lost the address that they know: DHCP gives none, or somebody has
// renumbered the network. Then the node has the old address for itself, beside those of the host.
//
// It adds one point-to-point address for each other node (ip-address(8), "peer"). So no other traffic of the host takes another way than before,
// and the host's own address can come back at any time. Each ends by itself a while after its process.
package address

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	// lasts is for how long a kept address stays without being renewed, in seconds. Every call of Keep renews it.
	lasts = 30
	// probeFor is for how long others may take to say that the address is theirs, and probes are sent meanwhile (RFC 5227, 2.1).
	probeFor = time.Second
	probes   = 3
)

// ErrTaken says that another machine has the address.
var ErrTaken = errors.New("another machine is using it")

// Place is where a host has its address, or had it last.
type Place struct {
	Interface string       `yaml:"interface"`
	Network   netip.Prefix `yaml:"network"`
}

// Find says where the host has an address; ok is false if it has it no more, or only by Keep.
func Find(addr netip.Addr) (p Place, ok bool, err error) {
	all, err := rtnl.AddrList(nil)
	for _, a := range all {
		if is, valid := netip.AddrFromSlice(a.IP); !valid || is.Unmap() != addr || kept(a) {
			continue
		}
		link, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			return p, false, err
		}
		ones, _ := a.Mask.Size()
		return Place{link.Attrs().Name, netip.PrefixFrom(addr, ones).Masked()}, true, nil
	}
	return p, false, err
}

// kept says that an address is from Keep. A host's own has a network, or lasts longer.
func kept(a netlink.Addr) bool {
	ones, bits := a.Mask.Size()
	return ones == bits && a.ValidLft > 0 && a.ValidLft <= lasts
}

// Others are the addresses that the host has at a place now, for people.
func (p Place) Others() string {
	var text []string
	if l, err := netlink.LinkByName(p.Interface); err == nil {
		all, _ := rtnl.AddrList(l)
		for _, a := range all {
			if !kept(a) && a.IP.IsGlobalUnicast() {
				text = append(text, a.IP.String())
			}
		}
	}
	return strings.Join(text, ", ")
}

// Keep has the host keep an address for some seconds more, for connections to these other nodes of its network. Errors: ErrTaken.
func (p Place) Keep(ctx context.Context, addr netip.Addr, peers []netip.Addr) error {
	if !addr.Is4() {
		return fmt.Errorf("%s: only an IPv4 address can be kept", addr)
	}
	link, err := netlink.LinkByName(p.Interface)
	if err != nil {
		return fmt.Errorf("%s: %w", p.Interface, err)
	}
	if who, err := owner(ctx, p.Interface, addr); err != nil {
		return err
	} else if who != "" {
		return errors.Join(fmt.Errorf("%w: %s", ErrTaken, who), p.Drop(addr))
	}
	peers = slices.DeleteFunc(slices.Clone(peers), func(a netip.Addr) bool { return a == addr || !p.Network.Contains(a) })
	if len(peers) == 0 {
		peers = []netip.Addr{addr}
	}
	for _, peer := range peers {
		if err := pair(link, addr, peer); err != nil {
			return err
		}
	}
	return nil
}

// Reach has the host reach another node from its own address for some seconds more. The node has an address of another network, as one of them was
// renumbered and the other one was not yet. It has to be on the same wire: ok is false if nobody there has that address.
func (p Place) Reach(ctx context.Context, addr, peer netip.Addr) (ok bool, err error) {
	if !addr.Is4() || !peer.Is4() || p.Network.Contains(peer) {
		return false, nil
	}
	link, err := netlink.LinkByName(p.Interface)
	if err != nil {
		return false, err
	}
	if who, err := owner(ctx, p.Interface, peer); err != nil || who == "" {
		return false, err
	}
	return true, pair(link, addr, peer)
}

// pair adds an address for connections to another one alone, or renews it.
func pair(link netlink.Link, addr, peer netip.Addr) error {
	a := &netlink.Addr{IPNet: host(addr), ValidLft: lasts, PreferedLft: lasts}
	if peer != addr {
		a.Peer = host(peer)
	}
	if err := netlink.AddrReplace(link, a); err != nil {
		return fmt.Errorf("%s on %s, to %s: %w", addr, link.Attrs().Name, peer, err)
	}
	return nil
}

// Drop ends what Keep has done.
func (p Place) Drop(addr netip.Addr) error {
	link, err := netlink.LinkByName(p.Interface)
	if err != nil {
		return err
	}
	all, err := rtnl.AddrList(link)
	for _, a := range all {
		if is, _ := netip.AddrFromSlice(a.IP); is.Unmap() == addr && kept(a) {
			err = errors.Join(err, netlink.AddrDel(link, &a))
		}
	}
	return err
}

func host(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

// owner is the hardware address of another machine with an address; empty: none answers.
func owner(ctx context.Context, dev string, addr netip.Addr) (string, error) {
	ifi, err := rtnl.Interface(dev)
	if err != nil {
		return "", fmt.Errorf("%s: %w", dev, err)
	}
	if len(ifi.HardwareAddr) != 6 {
		return "", fmt.Errorf("%s is not an Ethernet device, so it cannot probe for %s", dev, addr)
	}
	c, err := packet.Listen(ifi, packet.Raw, unix.ETH_P_ARP, nil)
	if err != nil {
		return "", fmt.Errorf("ask on %s for %s: %w", dev, addr, err)
	}
	defer c.Close()
	links, err := rtnl.LinkList()
	if err != nil {
		return "", err
	}
	own := func(hw net.HardwareAddr) bool { // Linux answers at all of its interfaces
		return slices.ContainsFunc(links, func(l netlink.Link) bool { return bytes.Equal(l.Attrs().HardwareAddr, hw) })
	}
	frame := probe(ifi.HardwareAddr, addr)
	b := make([]byte, 1<<11)
	for range probes {
		if _, err := c.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]}); err != nil {
			return "", fmt.Errorf("ask on %s for %s: %w", dev, addr, err)
		}
		for end := time.Now().Add(probeFor / probes); ctx.Err() == nil; {
			n, err := read(c, b, end)
			if err != nil { // nobody has answered
				break
			}
			if from, is := sender(b[:n]); is == addr && !own(from) {
				return from.String(), nil
			}
		}
	}
	return "", context.Cause(ctx)
}

func read(c *packet.Conn, b []byte, end time.Time) (n int, err error) {
	if err = c.SetReadDeadline(end); err == nil {
		n, _, err = c.ReadFrom(b)
	}
	return n, err
}

// probe is an ARP request that claims nothing (RFC 5227, 1.1), in an Ethernet frame to everybody.
func probe(from net.HardwareAddr, addr netip.Addr) []byte {
	b := append([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, from...)
	b = binary.BigEndian.AppendUint16(b, unix.ETH_P_ARP)
	b = append(b, 0, 1, 8, 0, 6, 4, 0, 1) // Ethernet, IPv4, request
	b = append(append(b, from...), 0, 0, 0, 0)
	b = append(append(b, 0, 0, 0, 0, 0, 0), addr.AsSlice()...)
	return append(b, make([]byte, 60-len(b))...)
}

// sender is who says in a frame of ARP that it has an address.
func sender(frame []byte) (net.HardwareAddr, netip.Addr) {
	if len(frame) < 42 {
		return nil, netip.Addr{}
	}
	return net.HardwareAddr(frame[22:28]), netip.AddrFrom4([4]byte(frame[28:32]))
}
