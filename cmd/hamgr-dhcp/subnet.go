package main

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/yamlfile"
)

// Subnet is a network with clients.
type Subnet struct {
	Net          yamlfile.Line[netip.Prefix]   `yaml:"net"`
	Ranges       []yamlfile.Line[addressRange] `yaml:"ranges"`
	Router       yamlfile.Line[netip.Addr]     `yaml:"router"`
	Reservations []Reservation                 `yaml:"reservations"`
	Terms        `yaml:",inline"`

	pool     []netip.Addr          // the addresses that any client can lease, sorted
	reserved map[string]netip.Addr // reserved addresses, by client identifier
}

// Reservation keeps an address for one client.
type Reservation struct {
	MAC     yamlfile.Line[mac]        `yaml:"mac"`
	Address yamlfile.Line[netip.Addr] `yaml:"address"`
}

// addressRange holds the first and the last address of a range.
type addressRange [2]netip.Addr

func (a *addressRange) UnmarshalText(text []byte) error {
	first, last, _ := strings.Cut(string(text), "-")
	var firstErr, lastErr error
	a[0], firstErr = netip.ParseAddr(strings.TrimSpace(first))
	a[1], lastErr = netip.ParseAddr(strings.TrimSpace(last))
	if firstErr != nil || lastErr != nil {
		return fmt.Errorf("%q is not a range such as 10.0.0.100-10.0.0.199", text)
	}
	return nil
}

// mac is a hardware address, as raw bytes.
type mac string

func (m *mac) UnmarshalText(text []byte) error {
	a, err := net.ParseMAC(string(text))
	*m = mac(a)
	return err
}

// maxPoolSize limits the addresses in a subnet's ranges, which keeps the search for a free one short.
const maxPoolSize = 1 << 16

// prepare validates the subnet, and computes its reservations and pool. The server's own address is never leased.
func (n *Subnet) prepare(server netip.Addr) error {
	network := n.Net.Value
	if network != network.Masked() {
		return n.Net.Errorf("%s is a host address; its network is %s", network, network.Masked())
	}
	if n.Lease.Value < time.Minute || n.Lease.Value > 365*24*time.Hour {
		return n.Lease.Errorf("the lease time %v must be between 1m and 8760h", n.Lease.Value)
	}

	for _, a := range n.DNS {
		if !a.Value.Is4() {
			return a.Errorf("%s is not an IPv4 address", a.Value)
		}
	}

	if len(n.Domain) > 253 {
		return fmt.Errorf("domain: a name of %d characters is too long", len(n.Domain))
	}
	taken := map[netip.Addr]bool{server: true, network.Addr(): true, broadcast(network): true}
	if r := n.Router; r.Value.IsValid() {
		if !network.Contains(r.Value) {
			return r.Errorf("the router %s is not in %s", r.Value, network)
		}
		taken[r.Value] = true
	}

	n.reserved = map[string]netip.Addr{}
	for _, r := range n.Reservations {
		client := idFromMAC(1, string(r.MAC.Value)) // hardware type 1 is Ethernet
		switch _, twice := n.reserved[client]; {
		case r.MAC.Value == "":
			return r.Address.Errorf("a reservation needs a mac, such as 52:54:00:12:34:56")
		case !network.Contains(r.Address.Value):
			return r.MAC.Errorf("the reservation's address must be in %s", network)
		case taken[r.Address.Value]:
			return r.Address.Errorf("%s is not available: it is reserved twice, or is the address of the server, "+
				"the router or the network", r.Address.Value)
		case twice:
			return r.MAC.Errorf("%s has two reservations in %s", net.HardwareAddr(r.MAC.Value), network)
		}
		taken[r.Address.Value] = true
		n.reserved[client] = r.Address.Value
	}

	return n.fillPool(taken)
}

// fillPool adds the addresses of all ranges to the pool, except those that are taken.
func (n *Subnet) fillPool(taken map[netip.Addr]bool) error {
	for _, r := range n.Ranges {
		first, last := r.Value[0], r.Value[1]
		if !n.Net.Value.Contains(first) || !n.Net.Value.Contains(last) || last.Less(first) {
			return r.Errorf("the range %s-%s is not within %s", first, last, n.Net.Value)
		}
		for a := first; a.IsValid() && a.Compare(last) <= 0; a = a.Next() {
			if taken[a] {
				continue
			}
			n.pool = append(n.pool, a)
			if len(n.pool) > maxPoolSize {
				return r.Errorf("the ranges of a subnet can contain at most %d addresses; %s has more",
					maxPoolSize, n.Net.Value)
			}
		}
	}

	slices.SortFunc(n.pool, netip.Addr.Compare)
	n.pool = slices.Compact(n.pool)
	if len(n.pool)+len(n.reserved) == 0 {
		return n.Net.Errorf("%s has no addresses to lease: add ranges, such as [10.0.0.100-10.0.0.199], "+
			"or reservations", n.Net.Value)
	}
	return nil
}

func broadcast(p netip.Prefix) netip.Addr {
	a := p.Masked().Addr().As4()
	for bit := p.Bits(); bit < 32; bit++ {
		a[bit/8] |= 0x80 >> (bit % 8)
	}
	return netip.AddrFrom4(a)
}

// poolAddress returns the address i places after start, wrapping around at the end of the pool. It computes with 64
// bits, because start does not fit into the int of a 32-bit machine.
func (n *Subnet) poolAddress(start uint32, i int) netip.Addr {
	return n.pool[(uint64(start)+uint64(i))%uint64(len(n.pool))]
}

// mayLease reports whether the address is in the pool, or is reserved for this client.
func (n *Subnet) mayLease(a netip.Addr, client string) bool {
	_, inPool := slices.BinarySearchFunc(n.pool, a, netip.Addr.Compare)
	reserved, ok := n.reserved[client]
	return inPool || ok && a == reserved
}
