package programs

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// addressLifetime is how long the service address of a function with a backup host outlives this daemon. It expires so
// that it does not conflict with the backup host's. Without a backup host, the address is permanent.
const addressLifetime = 15 * time.Second

// serviceAddress is the address at which clients reach a function. The zero value means none.
type serviceAddress struct {
	prefix netip.Prefix
	device string // if empty, the interface that is in the address's network
}

// moveAddress removes from, if it differs from to, and then adds or renews to.
func moveAddress(from, to serviceAddress, forever bool) error {
	h, err := rtnl.Open()
	if err != nil {
		return err
	}
	defer h.Close()
	if from != to && from.prefix.IsValid() {
		if err := removeAddress(h, from); err != nil {
			return err
		}
	}
	if !to.prefix.IsValid() {
		return nil
	}
	return addAddress(h, to, forever)
}

// addAddress adds or renews an address, and announces it to the network if it is new on this host.
func addAddress(h *rtnl.Handle, p serviceAddress, forever bool) error {
	link, had, err := p.find(h)
	if err != nil {
		return err
	}
	addr := &netlink.Addr{IPNet: ipNet(p.prefix), Flags: unix.IFA_F_NODAD}
	if !forever {
		addr.ValidLft, addr.PreferedLft = int(addressLifetime.Seconds()), int(addressLifetime.Seconds())
	}
	if err := h.AddrReplace(link, addr); err != nil {
		return fmt.Errorf("%s: add address %s: %w", link.Attrs().Name, p.prefix, err)
	}
	if had {
		return nil
	}
	return steer.AnnounceAt(link.Attrs().Index, link.Attrs().HardwareAddr, []netip.Addr{p.prefix.Addr()})
}

// removeAddress removes an address, if this host has it.
func removeAddress(h *rtnl.Handle, p serviceAddress) error {
	link, had, err := p.find(h)
	if err != nil || !had {
		return err
	}
	err = h.AddrDel(link, &netlink.Addr{IPNet: ipNet(p.prefix)})
	if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("%s: remove address %s, which now belongs to another host: %w",
			link.Attrs().Name, p.prefix, err)
	}
	return nil
}

func ipNet(a netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: a.Addr().AsSlice(), Mask: net.CIDRMask(a.Bits(), a.Addr().BitLen())}
}

// find returns the interface for the address: the named one, or else the one that has another address in the same
// network. had reports whether the interface already has the address.
func (p serviceAddress) find(h *rtnl.Handle) (at netlink.Link, had bool, err error) {
	var links []netlink.Link
	if p.device == "" {
		links, err = h.LinkList()
	} else if at, err = h.LinkByName(p.device); err != nil {
		err = fmt.Errorf("this host has no network interface %s for the address %s: %w", p.device, p.prefix, err)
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
			own := ip.Unmap() == p.prefix.Addr().Unmap()
			had, fits = had || own, fits || !own && p.prefix.Contains(ip.Unmap())
		}
		if fits {
			return link, had, nil
		}
	}
	if err == nil {
		err = fmt.Errorf("no network interface of this host is in the network of %s; "+
			"specify the interface (vnf.Config.Device)", p.prefix)
	}
	return nil, false, err
}

// reconcileAddress keeps the service address on this host for as long as the function is serving here. The caller holds
// mu.
func (f *Functions) reconcileAddress(s core.State, name string, x *instance, p program, work *sync.WaitGroup) {
	want := serviceAddress{p.Address, p.Device}
	if !p.serves() {
		want = serviceAddress{}
	}
	upToDate := want == x.address && (want == serviceAddress{} || time.Since(x.addressSetAt) < reconcileInterval)
	if x.addressBusy || upToDate {
		return
	}

	x.addressBusy = true
	old, forever := x.address, s.Protections[name].Backup == ""
	work.Go(func() {
		err := moveAddress(old, want, forever)
		f.mu.Lock()
		defer f.mu.Unlock()
		x.addressBusy, x.address, x.addressSetAt = false, want, time.Now()
		before := x.problem
		x.problem = ""
		if err != nil {
			x.problem = err.Error()
		}
		if err != nil && x.problem != before {
			f.node.Log.Error("could not update the address of a network function", "function", name, "err", err)
		}
	})
}
