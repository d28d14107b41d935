package steer

import (
	"fmt"
	"net/netip"
	"slices"
)

// Addresses lists, by tap, the addresses that the guest has claimed in ARP or neighbour discovery. It omits the
// link-local address that is derived from the guest's MAC, which no other member can have.
func (t *Tables) Addresses() (map[string][]netip.Addr, error) {
	all := map[string][]netip.Addr{}
	var k tapAddress
	var v uint32
	i := t.maps.said.Iterate()
	for i.Next(&k, &v) {
		if tap, ok := t.taps[k.Tap]; ok {
			all[tap] = append(all[tap], addrOf(k.Addr))
		}
	}
	for _, list := range all {
		slices.SortFunc(list, netip.Addr.Compare)
	}
	if err := i.Err(); err != nil {
		return nil, fmt.Errorf("addresses of the guest: %w", err)
	}
	return all, nil
}

// Say records addresses that the guest has claimed while it ran on another host. See Addresses.
func (t *Tables) Say(tap string, addrs []netip.Addr) error {
	for index, name := range t.taps {
		if name != tap {
			continue
		}
		for _, a := range addrs {
			if err := t.maps.said.Put(tapAddress{Addr: bytesOf(a), Tap: index}, uint32(0)); err != nil {
				return fmt.Errorf("record an address of the guest: %w", err)
			}
		}
	}
	return nil
}
