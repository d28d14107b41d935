package main

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"unicode"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// Server is a DHCP server: its tables, which both hosts have, and its configuration.
type Server struct {
	Leases
	config *Config
}

// request is a message of a client.
type request struct {
	*dhcpv4.DHCPv4
	client client
	subnet *Subnet
	unused netip.Addr // nobody has answered from there
}

// verdict is what comes of a request.
type verdict struct {
	say  dhcpv4.MessageType // none: the server is silent
	addr netip.Addr         // that the client gets
	try  netip.Addr         // may be in use: ask there, and decide again
	sure bool               // it is in use
	why  string             // for the log
}

// read understands a message. at is an address in the client's network, for messages that do not say where they come from.
func (s *Server) read(m *dhcpv4.DHCPv4, at netip.Addr) (*request, error) {
	if relay := addr(m.GatewayIPAddr); !relay.IsUnspecified() {
		at = relay
	}
	r := &request{DHCPv4: m, subnet: s.config.subnetOf(at)}
	switch {
	case m.OpCode != dhcpv4.OpcodeBootRequest || m.MessageType() == dhcpv4.MessageTypeNone:
		return nil, fmt.Errorf("not a DHCP request")
	case r.subnet == nil:
		return nil, fmt.Errorf("no configured subnet contains %s, the network of client %s", at, m.ClientHWAddr)
	}
	r.client = client{id: byMAC(byte(m.HWType), string(m.ClientHWAddr)), mac: m.ClientHWAddr.String(), host: strings.Map(printable, m.HostName())}
	r.client.reserved = r.subnet.reserved[r.client.id].IsValid()
	if id := m.GetOneOption(dhcpv4.OptionClientIdentifier); len(id) > 1 && !r.client.reserved {
		r.client.id = string(id)
	}
	r.client.own = r.client.id + r.client.mac
	if len(r.client.id) < 2 {
		return nil, fmt.Errorf("the request does not identify its client")
	}
	return r, nil
}

// printable drops what would confuse a terminal.
func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return -1
}

// byMAC is the identifier of a client that has named no other. Many send just that (RFC 2132, 9.14).
func byMAC(kind byte, mac string) string { return string([]byte{kind}) + mac }

// decide is the turn of a request (RFC 2131, 4.3).
func (s *Server) decide(t vnf.Turn, r *request) verdict {
	if _, clone := s.clients.Get(t, place{r.client.own, r.subnet.Net.Value.Addr()}); clone {
		r.client.id = r.client.own
	}
	switch a := addr(r.ClientIPAddr); r.MessageType() {
	case dhcpv4.MessageTypeDiscover:
		return s.offer(t, r)
	case dhcpv4.MessageTypeRequest:
		return s.lease(t, r)
	case dhcpv4.MessageTypeInform:
		return verdict{say: dhcpv4.MessageTypeAck}
	case dhcpv4.MessageTypeRelease:
		if s.has(t, a, r.client) {
			s.end(t, a)
		}
	case dhcpv4.MessageTypeDecline:
		if a = addr(r.RequestedIPAddress()); s.has(t, a, r.client) {
			s.keep(t, r.subnet, a, client{}, false, inUse)
			return verdict{why: fmt.Sprintf("%s reported that %s is in use; not leasing it for %v", r.client.mac, a, inUse)}
		}
	}
	return verdict{}
}

func (s *Server) offer(t vnf.Turn, r *request) verdict {
	a, ok := s.find(t, r.subnet, r.client, addr(r.RequestedIPAddress()))
	other, since := s.other(t, r.subnet, a, r.client)
	switch {
	case !ok:
		return verdict{why: fmt.Sprintf("no address for %s: subnet %s is exhausted", r.client.mac, r.subnet.Net.Value)}
	case other != "" && since < settling:
		return verdict{try: a, sure: true}
	case (other != "" || !s.has(t, a, r.client)) && a != r.unused && s.config.Probe > 0:
		return verdict{try: a}
	}
	s.keep(t, r.subnet, a, r.client, false, offered)
	v := verdict{say: dhcpv4.MessageTypeOffer, addr: a}
	if other != "" {
		v.why = fmt.Sprintf("leasing to %s the address %s, which %s held under the same client identifier", r.client.mac, a, other)
	}
	return v
}

// taken notes that somebody uses an address that the client was about to get. If that is a machine with the same client
// identifier, one is a clone of the other, and each gets an address of its own.
func (s *Server) taken(t vnf.Turn, r *request, a netip.Addr) (why string) {
	if other, _ := s.other(t, r.subnet, a, r.client); other != "" {
		r.client.id = r.client.own
		return fmt.Sprintf("%s and %s have the same client identifier and may be clones: %s stays with %[2]s", r.client.mac, other, a)
	}
	s.keep(t, r.subnet, a, client{}, false, inUse)
	return fmt.Sprintf("%s is in use without a lease; not leasing it for %v", a, inUse)
}

func (s *Server) lease(t vnf.Turn, r *request) verdict {
	a, chosen := addr(r.RequestedIPAddress()), addr(r.ServerIdentifier())
	known := s.has(t, a, r.client)
	other, since := s.other(t, r.subnet, a, r.client)
	switch {
	case !chosen.IsUnspecified() && chosen != s.config.Address.Value.Addr():
		if lease, _ := s.addresses.Get(t, a); known && !lease.Told { // the client has chosen another server's offer
			s.end(t, a)
		}
		return verdict{}
	case other != "" && since < settling:
		return verdict{try: a, sure: true}
	case other != "" && chosen.IsUnspecified() && a != r.unused && s.config.Probe > 0:
		return verdict{try: a}
	case a.IsUnspecified(): // it renews its lease
		a = addr(r.ClientIPAddr)
	case chosen.IsUnspecified() && !known && r.subnet.Net.Value.Contains(a):
		// It has started again. If it is not known here, another server may have its lease.
		if other, ok := s.clients.Get(t, place{r.client.id, r.subnet.Net.Value.Addr()}); ok {
			return verdict{say: dhcpv4.MessageTypeNak, why: fmt.Sprintf("%s has a lease for %s, not for %s", r.client.mac, other, a)}
		}
		if r.client.id != r.client.own {
			return verdict{}
		}
	}
	why, reserved := fmt.Sprintf("%s cannot have %s", r.client.mac, a), r.subnet.reserved[r.client.id]
	if r.client.reserved && a != reserved && s.free(t, reserved, r.client) {
		if reserved != r.unused && s.config.Probe > 0 {
			return verdict{try: reserved}
		}
		why += fmt.Sprintf(": %s is reserved for it", reserved)
	} else if r.subnet.gives(a, r.client.id) && s.free(t, a, r.client) {
		s.keep(t, r.subnet, a, r.client, true, r.subnet.Lease.Value)
		return verdict{say: dhcpv4.MessageTypeAck, addr: a}
	}
	if s.has(t, a, r.client) {
		s.end(t, a)
	}
	return verdict{say: dhcpv4.MessageTypeNak, why: why}
}

// message is the verdict for the client.
func (s *Server) message(r *request, v verdict) (*dhcpv4.DHCPv4, error) {
	m, err := dhcpv4.NewReplyFromRequest(r.DHCPv4, dhcpv4.WithMessageType(v.say),
		dhcpv4.WithOption(dhcpv4.OptServerIdentifier(s.config.Address.Value.Addr().AsSlice())))
	switch {
	case err != nil:
		return nil, err
	case v.say == dhcpv4.MessageTypeNak:
		m.SetBroadcast() // relays, too, cannot reach the client at its address
		m.UpdateOption(dhcpv4.OptMessage(v.why))
		return m, nil
	case v.addr.IsValid():
		m.YourIPAddr = v.addr.AsSlice()
		m.UpdateOption(dhcpv4.OptIPAddressLeaseTime(r.subnet.Lease.Value))
	}
	n := r.subnet
	m.ClientIPAddr = r.ClientIPAddr
	m.UpdateOption(dhcpv4.OptSubnetMask(net.CIDRMask(n.Net.Value.Bits(), 32)))
	if n.Router.Value.IsValid() {
		m.UpdateOption(dhcpv4.OptRouter(n.Router.Value.AsSlice()))
	}
	if len(n.DNS) > 0 {
		var servers []net.IP
		for _, a := range n.DNS {
			servers = append(servers, a.Value.AsSlice())
		}
		m.UpdateOption(dhcpv4.OptDNS(servers...))
	}
	if n.Domain != "" {
		m.UpdateOption(dhcpv4.OptDomainName(n.Domain))
	}
	return m, nil
}

// addr is 0.0.0.0 if there is none.
func addr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip.To4())
	if !a.IsValid() {
		return netip.IPv4Unspecified()
	}
	return a
}
