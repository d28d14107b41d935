package programs

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// lifetime is for how long the address of a function with a backup stays without this process. The backup takes over sooner, and must not find it
// in use. The address of a function that is alone stays for ever.
const lifetime = 15 * time.Second

// place is where a function is reached: an address of this host. The zero place is none.
type place struct {
	address netip.Prefix
	device  string // empty: the one in the address's network
}

// move takes one place away, if it is another one, and sees to the next.
func move(from, to place, forever bool) error {
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	if from != to && from.address.IsValid() {
		err = remove(h, from)
	}
	if err == nil && to.address.IsValid() {
		err = add(h, to, forever)
	}
	return err
}

// add gives a place to this host, and tells the network if it is new there.
func add(h *rtnl.Handle, p place, forever bool) error {
	link, had, err := p.find(h)
	if err != nil {
		return err
	}
	addr := &netlink.Addr{IPNet: ipNet(p.address), Flags: unix.IFA_F_NODAD}
	if !forever {
		addr.ValidLft, addr.PreferedLft = int(lifetime.Seconds()), int(lifetime.Seconds())
	}
	if err := h.AddrReplace(link, addr); err != nil {
		return fmt.Errorf("%s: add address %s: %w", link.Attrs().Name, p.address, err)
	}
	if had {
		return nil
	}
	return steer.AnnounceAt(link.Attrs().Index, link.Attrs().HardwareAddr, []netip.Addr{p.address.Addr()})
}

// remove takes a place away, if it is there.
func remove(h *rtnl.Handle, p place) error {
	link, had, err := p.find(h)
	if err != nil || !had {
		return err
	}
	if err := h.AddrDel(link, &netlink.Addr{IPNet: ipNet(p.address)}); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("%s: remove address %s, which now belongs to another host: %w", link.Attrs().Name, p.address, err)
	}
	return nil
}

func ipNet(a netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: a.Addr().AsSlice(), Mask: net.CIDRMask(a.Bits(), a.Addr().BitLen())}
}

// find is the interface for a place: the one of its name, or the one that has another address of the same network. had: it has this one already.
func (p place) find(h *rtnl.Handle) (at netlink.Link, had bool, err error) {
	var links []netlink.Link
	if p.device == "" {
		links, err = h.LinkList()
	} else if at, err = h.LinkByName(p.device); err != nil {
		err = fmt.Errorf("this host has no network interface %s for the address %s: %w", p.device, p.address, err)
	} else {
		links = append(links, at)
	}
	for _, link := range links {
		list, err := h.AddrList(link, netlink.FAMILY_ALL)
		if err != nil {
			return nil, false, err
		}
		fits, had := p.device != "", false
		for _, x := range list {
			ip, _ := netip.AddrFromSlice(x.IP)
			own := ip.Unmap() == p.address.Addr().Unmap()
			had, fits = had || own, fits || !own && p.address.Contains(ip.Unmap())
		}
		if fits {
			return link, had, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("no network interface of this host is in the network of %s; specify the interface (vnf.Config.Device)", p.address)
	}
	return nil, false, err
}
