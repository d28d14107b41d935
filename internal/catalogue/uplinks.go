package catalogue

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
)

// This file decides which links a user's host may take down to disconnect its guests, without disconnecting itself.

// guestUplinks returns the uplinks of the guests' bridges that can be taken down safely. If there is none, the error
// says why.
func (list devices) guestUplinks(s Site) (names []string, why error) {
	for _, bridge := range list {
		taps := list.where(func(d device) bool { return d.master == bridge.index && d.guestTap })
		ports := list.where(func(d device) bool { return d.master == bridge.index && !d.guestTap && d.up })
		if !bridge.bridge || len(taps) == 0 || len(ports) == 0 {
			continue
		}
		if err := list.checkUplink(bridge, ports, s); err != nil {
			why = err
			continue
		}
		names = append(names, ports[0].name)
	}

	if len(names) == 0 {
		return nil, cmp.Or(why, errors.New("no guest on this host uses a Linux bridge with an uplink"))
	}
	return names, nil
}

// checkUplink returns an error if anything but the guests and the second heartbeat path may depend on the uplink.
func (list devices) checkUplink(bridge device, ports devices, s Site) error {
	uplink := ports[0]
	if len(ports) > 1 {
		return fmt.Errorf("%s has several ports that are not guests, such as %s and %s",
			bridge.name, uplink.name, ports[1].name)
	}
	if above := list.where(func(d device) bool { return d.parent == uplink.index }); len(above) > 0 {
		return fmt.Errorf("%s also carries %s", uplink.name, above[0].name)
	}
	if len(uplink.addresses) > 0 { // It could lose them when it goes down.
		return fmt.Errorf("%s also carries this host's address %s", uplink.name, uplink.addresses[0])
	}

	for _, d := range list.dependents(uplink) {
		has := func(address string) bool { return slices.ContainsFunc(d.addresses, net.ParseIP(address).Equal) }
		switch {
		case has(s.Addr):
			return fmt.Errorf("%s also carries the management network", uplink.name)
		case d.gateway:
			return fmt.Errorf("%s also connects this host to a router", uplink.name)
		case len(d.addresses) > 0 && !has(s.Second):
			return fmt.Errorf("%s also carries this host's address %s", uplink.name, d.addresses[0])
		}
	}
	return nil
}

// dependents returns a device, and all those whose traffic may pass through it.
func (list devices) dependents(lowest device) devices {
	found, seen := devices{lowest}, map[int]bool{lowest.index: true}
	for i := 0; i < len(found); i++ {
		for _, d := range list {
			if !seen[d.index] && (d.index == found[i].master || d.parent == found[i].index) {
				found = append(found, d)
				seen[d.index] = true
			}
		}
	}
	return found
}

// withUplinks completes the site for a fault that takes the guests' uplinks down.
func (f Fault) withUplinks(s Site, read func() (devices, error)) (Site, error) {
	if f.Part != PartNetwork {
		return s, nil
	}
	list, err := read()
	if err != nil {
		return s, err
	}
	s.uplinks, err = list.guestUplinks(s)
	return s, err
}
