package main

import (
	"net"
	"net/netip"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"golang.org/x/net/ipv4"
)

func (s *Server) buildReply(r *request, v verdict) (*dhcpv4.DHCPv4, error) {
	m, err := dhcpv4.NewReplyFromRequest(r.DHCPv4, dhcpv4.WithMessageType(v.reply),
		dhcpv4.WithOption(dhcpv4.OptServerIdentifier(s.config.Address.Value.Addr().AsSlice())))
	switch {
	case err != nil:
		return nil, err
	case v.reply == dhcpv4.MessageTypeNak:
		m.SetBroadcast() // even a relay cannot reach the client at the refused address
		m.UpdateOption(dhcpv4.OptMessage(v.reason))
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

// send delivers a reply (RFC 2131, section 4.1): through the relay if there is one, or else to the client's address.
// It is broadcast if the client has no address, or if it is a NAK for a client on the local network.
func (s *Server) send(socket *ipv4.PacketConn, m *dhcpv4.DHCPv4, client netip.Addr) error {
	to := &net.UDPAddr{IP: net.IPv4bcast, Port: dhcpv4.ClientPort}
	relay := addr(m.GatewayIPAddr)
	localNak := m.MessageType() == dhcpv4.MessageTypeNak && s.config.Address.Value.Contains(client)
	switch {
	case !relay.IsUnspecified():
		to = &net.UDPAddr{IP: relay.AsSlice(), Port: dhcpv4.ServerPort}
	case !client.IsUnspecified() && !localNak:
		to.IP = client.AsSlice()
	}
	_, err := socket.WriteTo(m.ToBytes(), &ipv4.ControlMessage{Src: s.config.Address.Value.Addr().AsSlice()}, to)
	return err
}
