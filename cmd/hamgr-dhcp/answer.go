package main

import (
	"fmt"
	"net/netip"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// This file decides how to answer each DHCP message. The parameter tx is the transaction in which the lease tables are
// read and changed. A ping must not delay a transaction, so a decision may instead ask its caller to probe (ping) an
// address and to decide again. Clones are machines with the same client identifier but different MAC addresses.

// Server is a DHCP server. Its lease tables are replicated to the backup host.
type Server struct {
	Leases
	config *Config
}

// verdict is the server's decision about a request.
type verdict struct {
	reply    dhcpv4.MessageType // MessageTypeNone if the server does not reply
	addr     netip.Addr         // the address to offer or lease
	probe    netip.Addr         // if valid, the caller must check whether this address is in use, and decide again
	conflict bool               // the address in probe counts as in use, so no ping is needed
	reason   string             // for the log, and for the message of a NAK
}

// decide handles a request within one transaction (RFC 2131, section 4.3).
func (s *Server) decide(tx vnf.Turn, r *request) verdict {
	// A client that was recognized as a clone earlier keeps its separate identifier.
	if _, clone := s.clients.Get(tx, clientKey{r.client.cloneID, r.subnet.Net.Value.Addr()}); clone {
		r.client.id = r.client.cloneID
	}
	switch r.MessageType() {
	case dhcpv4.MessageTypeDiscover:
		return s.offer(tx, r)
	case dhcpv4.MessageTypeRequest:
		return s.lease(tx, r)
	case dhcpv4.MessageTypeInform:
		return verdict{reply: dhcpv4.MessageTypeAck}
	case dhcpv4.MessageTypeRelease:
		if a := addr(r.ClientIPAddr); s.holds(tx, a, r.client) {
			s.release(tx, a)
		}
	case dhcpv4.MessageTypeDecline:
		if a := addr(r.RequestedIPAddress()); s.holds(tx, a, r.client) {
			s.quarantine(tx, r.subnet, a)
			return verdict{reason: fmt.Sprintf("%s reported that %s is in use; not leasing it for %v",
				r.client.mac, a, conflictTime)}
		}
	}
	return verdict{}
}

// offer handles a DHCPDISCOVER.
func (s *Server) offer(tx vnf.Turn, r *request) verdict {
	a, ok := s.find(tx, r.subnet, r.client, addr(r.RequestedIPAddress()))
	otherMAC, leaseAge := s.otherHolder(tx, r.subnet, a, r.client)
	switch {
	case !ok:
		return verdict{reason: fmt.Sprintf("no address for %s: subnet %s is exhausted",
			r.client.mac, r.subnet.Net.Value)}
	case otherMAC != "" && leaseAge < settleTime: // the other machine may not answer pings yet
		return verdict{probe: a, conflict: true}
	case (otherMAC != "" || !s.holds(tx, a, r.client)) && s.needsProbe(r, a):
		return verdict{probe: a}
	}
	s.holdForOffer(tx, r.subnet, a, r.client)
	v := verdict{reply: dhcpv4.MessageTypeOffer, addr: a}
	if otherMAC != "" {
		v.reason = fmt.Sprintf("leasing to %s the address %s, which %s held under the same client identifier",
			r.client.mac, a, otherMAC)
	}
	return v
}

// needsProbe reports whether probing is enabled, and a has not been probed for this request yet.
func (s *Server) needsProbe(r *request, a netip.Addr) bool {
	return s.config.Probe > 0 && a != r.probed
}

// recordConflict records that the address that the client was about to receive is in use, and returns a line for the
// log. If the machine at that address has the same client identifier, the two are clones, and each gets its own
// address.
func (s *Server) recordConflict(tx vnf.Turn, r *request, a netip.Addr) string {
	if otherMAC, _ := s.otherHolder(tx, r.subnet, a, r.client); otherMAC != "" {
		r.client.id = r.client.cloneID
		return fmt.Sprintf("%s and %s have the same client identifier and may be clones: %s stays with %[2]s",
			r.client.mac, otherMAC, a)
	}
	s.quarantine(tx, r.subnet, a)
	return fmt.Sprintf("%s is in use without a lease; not leasing it for %v", a, conflictTime)
}

// lease handles a DHCPREQUEST. A client names a server only when it accepts an offer. After a reboot it names only the
// address that it had, and for a renewal it names neither (RFC 2131, section 4.3.2).
func (s *Server) lease(tx vnf.Turn, r *request) verdict {
	a, chosenServer := addr(r.RequestedIPAddress()), addr(r.ServerIdentifier())
	ownsLease := s.holds(tx, a, r.client)
	otherMAC, leaseAge := s.otherHolder(tx, r.subnet, a, r.client)
	switch {
	case !chosenServer.IsUnspecified() && chosenServer != s.config.Address.Value.Addr():
		// The client has chosen another server, so this server's offer is withdrawn.
		if lease, _ := s.addresses.Get(tx, a); ownsLease && !lease.Told {
			s.release(tx, a)
		}
		return verdict{}
	case otherMAC != "" && leaseAge < settleTime:
		return verdict{probe: a, conflict: true}
	case otherMAC != "" && chosenServer.IsUnspecified() && s.needsProbe(r, a):
		return verdict{probe: a}
	case a.IsUnspecified(): // the client is renewing its lease
		a = addr(r.ClientIPAddr)
	case chosenServer.IsUnspecified() && !ownsLease && r.subnet.Net.Value.Contains(a):
		// The client has rebooted. If this server does not know it, it stays silent, as another may have the lease.
		if leased, ok := s.clients.Get(tx, clientKey{r.client.id, r.subnet.Net.Value.Addr()}); ok {
			reason := fmt.Sprintf("%s has a lease for %s, not for %s", r.client.mac, leased, a)
			return verdict{reply: dhcpv4.MessageTypeNak, reason: reason}
		}
		if r.client.id != r.client.cloneID { // this server does know a clone, so it is answered below
			return verdict{}
		}
	}
	reason, reserved := fmt.Sprintf("%s cannot have %s", r.client.mac, a), r.subnet.reserved[r.client.id]
	// A client whose reserved address is available must give up any other, so that it asks again and receives that one.
	if r.client.reserved && a != reserved && s.available(tx, reserved, r.client) {
		if s.needsProbe(r, reserved) {
			return verdict{probe: reserved}
		}
		reason += fmt.Sprintf(": %s is reserved for it", reserved)
	} else if r.subnet.mayLease(a, r.client.id) && s.available(tx, a, r.client) {
		s.grant(tx, r.subnet, a, r.client)
		return verdict{reply: dhcpv4.MessageTypeAck, addr: a}
	}
	if s.holds(tx, a, r.client) {
		s.release(tx, a)
	}
	return verdict{reply: dhcpv4.MessageTypeNak, reason: reason}
}
