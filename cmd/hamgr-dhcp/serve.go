package main

import (
	"errors"
	"log"
	"net/netip"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"golang.org/x/net/ipv4"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// maxConcurrentRequests limits the requests that are handled at a time. Clients retry if their request is dropped.
const maxConcurrentRequests = 512

// serve handles requests until the socket is closed. On the backup host, requests are ignored.
func (s *Server) serve(replication *vnf.Function, socket *ipv4.PacketConn) error {
	slots := make(chan struct{}, maxConcurrentRequests)
	for {
		b := make([]byte, 1500)
		n, control, from, err := socket.ReadFrom(b)
		if err != nil {
			return err
		}

		slots <- struct{}{}
		go func() {
			defer func() { <-slots }()
			m, err := dhcpv4.FromBytes(b[:n])
			if err != nil {
				return // not a DHCP message
			}
			network := s.config.Address.Value.Addr()
			if control != nil && control.Dst.Equal(network.AsSlice()) && !addr(m.ClientIPAddr).IsUnspecified() {
				network = addr(m.ClientIPAddr) // the client renews its lease, perhaps from behind a router
			}
			answer, err := s.answer(replication.Do, m, network)
			if err == nil && answer != nil {
				err = s.send(socket, answer, addr(m.ClientIPAddr))
			}
			if err != nil && !errors.Is(err, vnf.ErrNotServing) {
				log.Printf("request from %s: %v", from, err)
			}
		}()
	}
}

// answer returns the reply to a message, or nil if there is none. When it returns, the backup host has the changes.
// do runs a transaction on the lease tables. network is an address in the client's subnet, unless a relay names one.
func (s *Server) answer(do func(func(vnf.Turn)) error, m *dhcpv4.DHCPv4, network netip.Addr) (*dhcpv4.DHCPv4, error) {
	r, err := s.parseRequest(m, network)
	if err != nil {
		return nil, err
	}
	var v verdict
	for range 4 { // few addresses are in use without a lease, so a few attempts suffice
		if err := do(func(tx vnf.Turn) { v = s.decide(tx, r) }); err != nil {
			return nil, err
		}
		if !v.probe.IsValid() {
			break
		}
		r.probed = v.probe
		if v.conflict || s.answersPing(v.probe) {
			if err := do(func(tx vnf.Turn) { v.reason = s.recordConflict(tx, r, v.probe) }); err != nil {
				return nil, err
			}
			log.Print(v.reason)
		}
	}

	if v.reason != "" {
		log.Print(v.reason)
	}
	if v.reply == dhcpv4.MessageTypeNone {
		return nil, nil
	}
	return s.buildReply(r, v)
}
