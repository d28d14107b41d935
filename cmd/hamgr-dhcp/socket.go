package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"syscall"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/sockets"
)

// listen opens the socket for requests. It is bound to the device and not to the service address, so that it also
// receives broadcasts.
func listen(device string) (*ipv4.PacketConn, error) {
	c := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return sockets.Control(c, func(fd int) error {
			// IP_TRANSPARENT lets a host reply from the service address just before the address is assigned to it.
			return errors.Join(
				unix.BindToDevice(fd, device),
				unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1))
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
	// libvirt's dnsmasq binds the port on all devices before it restricts itself to its own, so it needs SO_REUSEADDR
	// here. The option is set after the bind, so that the bind still detects another server.
	err = sockets.ControlConn(socket.(*net.UDPConn), func(fd int) error {
		return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	})
	p := ipv4.NewPacketConn(socket)
	return p, errors.Join(err, p.SetControlMessage(ipv4.FlagDst, true))
}

// serveDevice serves requests until ctx ends. A socket stays bound to a deleted device, so serveDevice opens a new one
// when the device is recreated, for example by a restart of the host's network.
func (s *Server) serveDevice(ctx context.Context, replication *vnf.Function, socket *ipv4.PacketConn) error {
	tick := time.Tick(time.Second)
	for {
		index, served := deviceIndex(s.config.Device), make(chan error, 1)
		go func() { served <- s.serve(replication, socket) }()
		// Wait until the device has another index. Zero means that it does not exist at the moment.
		for now := index; now == index || now == 0; now = deviceIndex(s.config.Device) {
			select {
			case err := <-served:
				return err
			case <-ctx.Done():
				return socket.Close()
			case <-tick:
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

// deviceIndex returns the interface index of a device, or 0 if it cannot be found.
func deviceIndex(device string) int {
	link, err := rtnl.Interface(device)
	if err != nil {
		return 0
	}
	return link.Index
}
