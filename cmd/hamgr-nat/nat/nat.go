// Package nat implements source NAT for IPv4. Package vnf replicates its mappings to a second host.
package nat

import (
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// NAT lets the hosts of the inside networks share one outside address. Its tables are replicated.
type NAT struct {
	Outside  [4]byte                       // the source address of translated packets
	Inside   []netip.Prefix                // the networks whose packets are translated
	mappings vnf.Table[Endpoint, Mapping]  // by inside endpoint
	owners   vnf.Table[Endpoint, Endpoint] // the inside endpoint for each outside endpoint
}

// Mapping is the outside port that is assigned to an inside endpoint.
type Mapping struct {
	Port  uint16
	Ended bool  // one side has closed the TCP connection
	Until int64 // the expiry, in Unix time
}

// How long a mapping lasts after the last packet from inside (RFC 4787, 5382 and 5508).
const (
	udpTimeout       = 5 * time.Minute
	tcpTimeout       = 2*time.Hour + 4*time.Minute
	closedTCPTimeout = 4 * time.Minute
	echoTimeout      = time.Minute

	// expiryPrecision is how far the stored expiry may lag behind. Most packets therefore change no replicated state.
	expiryPrecision = 15 * time.Second
)

const (
	firstPort    = 1024
	portCount    = 1<<16 - firstPort
	maxPortTries = 1000
)

// Packet translates one packet in either direction, within the transaction tx. It drops packets that it cannot
// translate. tx.Send holds a packet until its mapping would survive a failover.
func (n *NAT) Packet(tx vnf.Turn, b []byte) {
	p := Packet(b)
	if !p.OK() {
		return
	}
	if to := p.End(Destination); to.Addr == n.Outside {
		inside, ok := n.owners.Get(tx, to)
		if !ok {
			return
		}
		p.SetEnd(Destination, inside)
		if !n.isInside(p.addr(Source)) {
			tx.Send(p)
			return
		}
		if p.proto() == icmp { // an echo has one identifier for both ends, so it cannot be translated twice
			return
		}
		// Both ends are inside (hairpinning). The source is translated too, so that the reply also passes through the
		// NAT (RFC 4787, REQ-9).
	}

	inside := p.End(Source)
	m, ok := n.mappings.Get(tx, inside)
	if !ok {
		m.Port, ok = n.freePort(tx, inside.Proto)
		if !ok {
			return
		}
		n.owners.Put(tx, Endpoint{n.Outside, m.Port, inside.Proto}, inside)
	}

	before := m
	m.refresh(tx.Now(), p)
	if m.Ended != before.Ended || m.Until-before.Until > int64(expiryPrecision/time.Second) {
		n.mappings.Put(tx, inside, m)
	}
	p.SetEnd(Source, Endpoint{n.Outside, m.Port, inside.Proto})
	tx.Send(p)
}

func (n *NAT) isInside(addr []byte) bool {
	a, _ := netip.AddrFromSlice(addr)
	return slices.ContainsFunc(n.Inside, func(net netip.Prefix) bool { return net.Contains(a) })
}

// refresh extends the mapping after a packet from inside.
func (m *Mapping) refresh(now time.Time, p Packet) {
	d := udpTimeout
	switch p.proto() {
	case icmp:
		d = echoTimeout
	case tcp:
		const fin, syn, rst = 1, 2, 4
		flags := p[p.headerLen()+13]
		// FIN or RST closes the connection, and only a new SYN reopens it.
		m.Ended = flags&(fin|rst) != 0 || m.Ended && flags&syn == 0
		d = tcpTimeout
		if m.Ended {
			d = closedTCPTimeout
		}
	}
	m.Until = now.Add(d).Unix()
}

// freePort searches for an unused outside port, starting at a random one.
func (n *NAT) freePort(tx vnf.Turn, proto uint8) (uint16, bool) {
	first := tx.Rand()
	for i := range uint64(maxPortTries) {
		port := uint16(firstPort + (first+i)%portCount)
		if _, taken := n.owners.Get(tx, Endpoint{n.Outside, port, proto}); !taken {
			return port, true
		}
	}
	return 0, false
}

// Expire frees the ports of idle flows. Call it in a transaction of its own.
func (n *NAT) Expire(tx vnf.Turn) {
	for inside, m := range n.mappings.All(tx) {
		if m.Until < tx.Now().Unix() {
			n.mappings.Delete(tx, inside)
			n.owners.Delete(tx, Endpoint{n.Outside, m.Port, inside.Proto})
		}
	}
}
