package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"unicode"

	"github.com/insomniacslk/dhcp/dhcpv4"
)

// request is a client's message, with what the server has derived from it.
type request struct {
	*dhcpv4.DHCPv4
	client client
	subnet *Subnet
	probed netip.Addr // the last address that was probed for this request, which is not probed again
}

// parseRequest validates a message and identifies its client and subnet. The subnet is that of the relay, or, if the
// message was not relayed, the one that contains the address network.
func (s *Server) parseRequest(m *dhcpv4.DHCPv4, network netip.Addr) (*request, error) {
	if relay := addr(m.GatewayIPAddr); !relay.IsUnspecified() {
		network = relay
	}
	r := &request{DHCPv4: m, subnet: s.config.subnetOf(network)}
	switch {
	case m.OpCode != dhcpv4.OpcodeBootRequest || m.MessageType() == dhcpv4.MessageTypeNone:
		return nil, errors.New("not a DHCP request")
	case r.subnet == nil:
		return nil, fmt.Errorf("no configured subnet contains %s, the network of client %s", network, m.ClientHWAddr)
	}
	r.client = client{
		id:   idFromMAC(byte(m.HWType), string(m.ClientHWAddr)),
		mac:  m.ClientHWAddr.String(),
		host: strings.Map(printable, m.HostName()),
	}
	r.client.reserved = r.subnet.reserved[r.client.id].IsValid()
	if id := m.GetOneOption(dhcpv4.OptionClientIdentifier); len(id) > 1 && !r.client.reserved {
		r.client.id = string(id)
	}
	r.client.cloneID = r.client.id + r.client.mac
	if len(r.client.id) < 2 {
		return nil, errors.New("the request does not identify its client")
	}
	return r, nil
}

// printable is a mapping for strings.Map that drops characters that could confuse a terminal.
func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return -1
}

// idFromMAC returns the identifier of a client that does not send one. Many clients send this same value (RFC 2132,
// section 9.14).
func idFromMAC(hardwareType byte, mac string) string { return string([]byte{hardwareType}) + mac }

// addr converts an IPv4 address. It returns 0.0.0.0 if ip is missing or is not IPv4.
func addr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip.To4())
	return cmp.Or(a, netip.IPv4Unspecified())
}
