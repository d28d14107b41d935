package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// atOnce is how many requests are handled at a time. Clients whose request is dropped ask again.
const atOnce = 512

// listen opens the socket for requests. It hears broadcasts, too, which one at the service's address would not.
func listen(device string) (*ipv4.PacketConn, error) {
	c := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return set(c, func(fd int) error {
			// A host may answer from the service's address a moment before it has that.
			return errors.Join(unix.BindToDevice(fd, device), unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1))
		})
	}}
	socket, err := c.ListenPacket(context.Background(), "udp4", fmt.Sprintf(":%d", dhcpv4.ServerPort))
	switch {
	case errors.Is(err, unix.ENODEV):
		return nil, fmt.Errorf("device: this host has no network interface %s", device)
	case errors.Is(err, unix.EADDRINUSE):
		return nil, fmt.Errorf("another DHCP server is running on %s, or on all network interfaces: %w", device, err)
	case err != nil:
		return nil, err
	}
	// The dnsmasq of a network of libvirt takes the port for all devices first, and then for its own one.
	raw, err := socket.(*net.UDPConn).SyscallConn()
	if err == nil {
		err = set(raw, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
	}
	p := ipv4.NewPacketConn(socket)
	return p, errors.Join(err, p.SetControlMessage(ipv4.FlagDst, true))
}

func set(c syscall.RawConn, option func(fd int) error) error {
	var refused error
	err := c.Control(func(fd uintptr) { refused = option(int(fd)) })
	return errors.Join(err, refused)
}

// follow serves until the context ends. A restart of the host's network may make the device anew, and a socket stays with the old one.
func (s *Server) follow(ctx context.Context, f *vnf.Function, socket *ipv4.PacketConn) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		number, served := numberOf(s.config.Device), make(chan error, 1)
		go func() { served <- s.serve(f, socket) }()
		for now := number; now == number || now == 0; now = numberOf(s.config.Device) {
			select {
			case err := <-served:
				return err
			case <-ctx.Done():
				return socket.Close()
			case <-tick.C:
			}
		}
		socket.Close()
		log.Printf("%s was recreated; closed its old socket: %v", s.config.Device, <-served)
		next, err := listen(s.config.Device)
		if err != nil {
			return err
		}
		socket = next
	}
}

// numberOf is 0 while there is no such device.
func numberOf(device string) int {
	h, err := rtnl.Open()
	if err != nil {
		return 0
	}
	defer h.Close()
	link, err := h.LinkByName(device)
	if err != nil {
		return 0
	}
	return link.Attrs().Index
}

// serve answers requests until the socket is closed. Where the function does not serve, it answers none.
func (s *Server) serve(f *vnf.Function, socket *ipv4.PacketConn) error {
	places := make(chan struct{}, atOnce)
	for {
		b := make([]byte, 1500)
		n, about, from, err := socket.ReadFrom(b)
		if err != nil {
			return err
		}
		places <- struct{}{}
		go func() {
			defer func() { <-places }()
			m, err := dhcpv4.FromBytes(b[:n])
			if err != nil {
				return // port 67 hears all kinds of things
			}
			at := s.config.Address.Value.Addr()
			if about != nil && about.Dst.Equal(at.AsSlice()) && !addr(m.ClientIPAddr).IsUnspecified() {
				at = addr(m.ClientIPAddr) // the client renews its lease, perhaps from behind a router
			}
			answer, err := s.answer(f.Do, m, at)
			if err == nil && answer != nil {
				err = s.send(socket, answer, addr(m.ClientIPAddr))
			}
			if err != nil && !errors.Is(err, vnf.ErrNotServing) {
				log.Printf("request from %s: %v", from, err)
			}
		}()
	}
}

// answer returns what to send to a client, if anything. The backup knows it by then.
func (s *Server) answer(do func(func(vnf.Turn)) error, m *dhcpv4.DHCPv4, at netip.Addr) (*dhcpv4.DHCPv4, error) {
	r, err := s.read(m, at)
	if err != nil {
		return nil, err
	}
	var v verdict
	for range 4 { // addresses that others use without a lease are few
		if err := do(func(t vnf.Turn) { v = s.decide(t, r) }); err != nil {
			return nil, err
		}
		if !v.try.IsValid() {
			break
		}
		if r.unused = v.try; v.sure || s.inUse(v.try) {
			if err := do(func(t vnf.Turn) { v.why = s.taken(t, r, v.try) }); err != nil {
				return nil, err
			}
			log.Print(v.why)
		}
	}
	if v.why != "" {
		log.Print(v.why)
	}
	if v.say == dhcpv4.MessageTypeNone {
		return nil, nil
	}
	return s.message(r, v)
}

// send finds the way to the client (RFC 2131, 4.1). One without an address is reached by a broadcast, and so is one that may not keep its
// address, unless a router is between.
func (s *Server) send(socket *ipv4.PacketConn, m *dhcpv4.DHCPv4, client netip.Addr) error {
	to := &net.UDPAddr{IP: net.IPv4bcast, Port: dhcpv4.ClientPort}
	relay := addr(m.GatewayIPAddr)
	switch {
	case !relay.IsUnspecified():
		to = &net.UDPAddr{IP: relay.AsSlice(), Port: dhcpv4.ServerPort}
	case !client.IsUnspecified() && (m.MessageType() != dhcpv4.MessageTypeNak || !s.config.Address.Value.Contains(client)):
		to.IP = client.AsSlice()
	}
	_, err := socket.WriteTo(m.ToBytes(), &ipv4.ControlMessage{Src: s.config.Address.Value.Addr().AsSlice()}, to)
	return err
}

// inUse says that somebody answers from an address: a host that was configured by hand, or one that another server knows.
func (s *Server) inUse(a netip.Addr) bool {
	c, err := icmp.ListenPacket("ip4:icmp", s.config.Address.Value.Addr().String())
	if err != nil {
		return false // the client may still find out, and decline
	}
	defer c.Close()
	echo := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: os.Getpid() & 0xffff, Data: []byte("hamgr-dhcp")}}
	b, err := echo.Marshal(nil)
	if err != nil {
		return false
	}
	_ = c.SetDeadline(time.Now().Add(s.config.Probe))
	if _, err := c.WriteTo(b, &net.IPAddr{IP: a.AsSlice()}); err != nil {
		return false
	}
	for b := make([]byte, 1500); ; {
		n, from, err := c.ReadFrom(b)
		if err != nil {
			return false
		}
		if n > 0 && b[0] == byte(ipv4.ICMPTypeEchoReply) && from.String() == a.String() {
			return true
		}
	}
}
