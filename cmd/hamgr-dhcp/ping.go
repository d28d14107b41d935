package main

import (
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/hamgr/hamgr/internal/sockets"
)

// answersPing reports whether a machine responds at the address. It may have been configured manually, or have a
// lease from another server.
func (s *Server) answersPing(a netip.Addr) bool {
	c, err := net.ListenPacket("ip4:icmp", s.config.Address.Value.Addr().String())
	if err != nil {
		return false // the client can still detect a conflict, and decline the address
	}
	defer c.Close()

	echo := icmp.Message{
		Type: ipv4.ICMPTypeEcho,
		Body: &icmp.Echo{ID: os.Getpid() & 0xffff, Data: []byte("hamgr-dhcp")},
	}
	b, err := echo.Marshal(nil)
	if err != nil {
		return false
	}

	_ = c.SetWriteDeadline(time.Now().Add(time.Second)) // The write waits only if the socket's buffer is full.
	if _, err := c.WriteTo(b, &net.IPAddr{IP: a.AsSlice()}); err != nil {
		return false
	}
	reply := make([]byte, 1500)
	return sockets.ReadUntil(c, time.Now().Add(s.config.Probe), func() (bool, error) {
		n, from, err := c.ReadFrom(reply)
		return n > 0 && reply[0] == byte(ipv4.ICMPTypeEchoReply) && from.String() == a.String(), err
	}) == nil
}
