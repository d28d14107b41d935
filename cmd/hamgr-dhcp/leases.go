package main

import (
	"hash/fnv"
	"net/netip"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// This file contains the lease tables and the operations on them. The parameter tx is the transaction in which they are
// read and changed. It also supplies the current time.

// Leases holds the replicated lease tables. An expired lease stays in them until another client needs the address, so
// that a returning client receives the same address again.
type Leases struct {
	addresses vnf.Table[netip.Addr, Lease]
	clients   vnf.Table[clientKey, netip.Addr] // each client's most recent address
}

// clientKey identifies a client within one subnet.
type clientKey struct {
	Client string
	Net    netip.Addr
}

// Lease records that an address is offered, leased, or in use by an unknown machine. The names of its fields are part
// of the replicated table's format, so they must not change.
type Lease struct {
	Client string // the client identifier; empty if an unknown machine uses the address
	MAC    string
	Host   string
	Told   bool  // the client was sent a DHCPACK; otherwise the address is only offered
	Until  int64 // the expiry, in Unix time
}

const (
	// offerTime is how long an offered address is kept for the client.
	offerTime = 30 * time.Second
	// conflictTime is how long an address is not leased after an unknown machine was found to use it.
	conflictTime = time.Hour
	// reuseDelay is the time from the expiry of a lease until another client can have the address. It allows for
	// clock skew between the two hosts.
	reuseDelay = time.Minute
	// settleTime is how long a client may take to start answering pings at a new address.
	settleTime = 30 * time.Second
)

// client is the sender of a request.
type client struct {
	id, mac, host string
	cloneID       string // replaces id once another machine has turned out to use the same id
	reserved      bool   // the client has a reservation, and is identified by its MAC address
}

// leaseUntil returns a lease for c that is not acknowledged yet.
func (c client) leaseUntil(expiry time.Time) Lease {
	return Lease{Client: c.id, MAC: c.mac, Host: c.host, Until: expiry.Unix()}
}

// belongsTo reports whether c holds the lease, or was the last to hold it.
func (l Lease) belongsTo(c client) bool { return l.Client == c.id || c.reserved && l.MAC == c.mac }

// holds reports whether c holds the address, or was the last to hold it.
func (l *Leases) holds(tx vnf.Turn, a netip.Addr, c client) bool {
	lease, ok := l.addresses.Get(tx, a)
	return ok && lease.belongsTo(c)
}

// otherHolder checks whether the address is held under c's identifier, but with a different MAC address. If so, it
// returns that MAC address and the time since the lease was granted or renewed. Either the machine has a new network
// card, or one of the two is a clone.
func (l *Leases) otherHolder(tx vnf.Turn, n *Subnet, a netip.Addr, c client) (mac string, since time.Duration) {
	lease, ok := l.addresses.Get(tx, a)
	left := time.Unix(lease.Until, 0).Sub(tx.Now())
	if !ok || lease.Client != c.id || lease.MAC == c.mac || left <= 0 {
		return "", 0
	}
	if !lease.Told {
		return lease.MAC, 0
	}
	return lease.MAC, n.Lease.Value - left
}

// available reports whether the address can be given to c.
func (l *Leases) available(tx vnf.Turn, a netip.Addr, c client) bool {
	lease, ok := l.addresses.Get(tx, a)
	return !ok || lease.belongsTo(c) || time.Unix(lease.Until, 0).Add(reuseDelay).Before(tx.Now())
}

// find chooses an address for c. In order of preference, that is its reserved address, its previous address, the one
// that it asks for, one that was never leased, or the one whose lease expired first.
func (l *Leases) find(tx vnf.Turn, n *Subnet, c client, wanted netip.Addr) (found netip.Addr, ok bool) {
	last, _ := l.clients.Get(tx, clientKey{c.id, n.Net.Value.Addr()})
	for _, a := range []netip.Addr{n.reserved[c.id], last, wanted} {
		if a.IsValid() && n.mayLease(a, c.id) && l.available(tx, a, c) {
			return a, true
		}
	}
	// Each client starts its search at a position of its own, which keeps the search short.
	hash := fnv.New32a()
	hash.Write([]byte(c.id))
	var earliestExpiry int64
	for i := range n.pool {
		a := n.poolAddress(hash.Sum32(), i)
		lease, used := l.addresses.Get(tx, a)
		if !used {
			return a, true
		}
		if l.available(tx, a, c) && (!ok || lease.Until < earliestExpiry) {
			found, ok, earliestExpiry = a, true, lease.Until
		}
	}
	return found, ok
}

// holdForOffer keeps an address for c, to which it is being offered.
func (l *Leases) holdForOffer(tx vnf.Turn, n *Subnet, a netip.Addr, c client) {
	l.assign(tx, n, a, c.leaseUntil(tx.Now().Add(offerTime)))
}

// grant leases an address to c for the subnet's lease time.
func (l *Leases) grant(tx vnf.Turn, n *Subnet, a netip.Addr, c client) {
	lease := c.leaseUntil(tx.Now().Add(n.Lease.Value))
	lease.Told = true
	l.assign(tx, n, a, lease)
}

// quarantine keeps an address from all clients, because an unknown machine uses it.
func (l *Leases) quarantine(tx vnf.Turn, n *Subnet, a netip.Addr) {
	l.assign(tx, n, a, Lease{Until: tx.Now().Add(conflictTime).Unix()})
}

// assign stores the lease of an address. An offer does not shorten the same client's existing lease.
func (l *Leases) assign(tx vnf.Turn, n *Subnet, a netip.Addr, lease Lease) {
	old, ok := l.addresses.Get(tx, a)
	if ok && old.Client == lease.Client && !lease.Told && old.Until > lease.Until {
		return
	}
	// If the address changes hands, its previous client must no longer be directed to it.
	previousClient := clientKey{old.Client, n.Net.Value.Addr()}
	if last, _ := l.clients.Get(tx, previousClient); last == a && old.Client != lease.Client {
		l.clients.Delete(tx, previousClient)
	}
	l.addresses.Put(tx, a, lease)
	if lease.Client != "" {
		l.clients.Put(tx, clientKey{lease.Client, n.Net.Value.Addr()}, a)
	}
}

// release ends the lease of an address now. Its client receives the address again unless another has taken it.
func (l *Leases) release(tx vnf.Turn, a netip.Addr) {
	lease, _ := l.addresses.Get(tx, a)
	lease.Told, lease.Until = false, tx.Now().Unix()
	l.addresses.Put(tx, a, lease)
}
