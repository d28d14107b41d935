package netcheck

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// address is one of this host.
type address struct {
	netip.Prefix
	device string
	flags  int // IFA_F_* in linux/if_addr.h
}

// String is the address with its device.
func (a address) String() string { return fmt.Sprintf("%s (%s)", a.Addr(), a.device) }

// ends says why the host will lose an address, or why other hosts cannot use it; empty: neither.
func (a address) ends() string {
	switch {
	case a.flags&unix.IFA_F_DADFAILED != 0:
		return fmt.Sprintf("%s is also used by another host, so %s has disabled it (duplicate address)", a.Addr(), a.device)
	case a.flags&unix.IFA_F_TEMPORARY != 0 && a.Addr().Is6(): // with IPv4, this flag means a second address in one network
		return fmt.Sprintf("%s is a temporary address, which %s replaces after a day (IPv6 privacy extensions)", a.Addr(), a.device)
	case a.flags&unix.IFA_F_DEPRECATED != 0 && !a.permanent():
		return fmt.Sprintf("%s is about to expire on %s (its preferred lifetime has ended)", a.Addr(), a.device)
	case a.Addr().IsLinkLocalUnicast() && (a.Addr().Is6() || !a.permanent()):
		return fmt.Sprintf("%s is a link-local address of %s", a.Addr(), a.device)
	}
	return ""
}

func (a address) permanent() bool { return a.flags&unix.IFA_F_PERMANENT != 0 }

// leased says that the address comes from a DHCP server. IPv6 addresses that hosts make themselves of a router's prefix have that prefix's length.
func (a address) leased() bool {
	return !a.permanent() && (a.Addr().Is4() || a.Bits() == a.Addr().BitLen())
}

// addresses are those of this host.
func addresses() (list []address, err error) {
	links, err := rtnl.LinkList()
	for _, l := range links {
		addrs, err := rtnl.AddrList(l)
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			ip, _ := netip.AddrFromSlice(a.IP)
			bits, _ := a.Mask.Size()
			list = append(list, address{netip.PrefixFrom(ip.Unmap(), bits), l.Attrs().Name, a.Flags})
		}
	}
	return list, err
}

// find is an address in a list of those of this host. All of 127.0.0.0/8 is.
func find(list []address, addr netip.Addr) (address, error) {
	if at := slices.IndexFunc(list, func(a address) bool { return a.Addr() == addr }); at >= 0 {
		return list[at], nil
	}
	if addr.IsLoopback() {
		return address{netip.PrefixFrom(addr, addr.BitLen()), "lo", unix.IFA_F_PERMANENT}, nil
	}
	return address{}, fmt.Errorf("%s is not an address of this host, which has %s", addr, names(lasting(list)))
}

func names(list []address) string {
	if len(list) == 0 {
		return "no permanent address"
	}
	var all []string
	for _, a := range list {
		all = append(all, a.String())
	}
	return strings.Join(all, ", ")
}

// lasting are the addresses at which other hosts can reach this one for good. Those of libvirt's own networks lead to its guests only.
func lasting(list []address) []address {
	return slices.DeleteFunc(slices.Clone(list), func(a address) bool {
		return a.ends() != "" || a.Addr().IsLoopback() || strings.HasPrefix(a.device, "virbr")
	})
}

// CheckAddress says why other hosts could not reach this one at an address for good.
func CheckAddress(addr netip.Addr) error {
	list, err := addresses()
	if err != nil {
		return err
	}
	a, err := find(list, addr.WithZone(""))
	if err != nil {
		return err
	}
	if why := a.ends(); why != "" {
		return fmt.Errorf("%s; this host also has %s", why, names(lasting(list)))
	}
	return nil
}

// checkLease is a warning if an address of this host comes from a DHCP server: nobody notices until that server gives it to another host.
func checkLease(addr string) (rows []apiv1.CheckResult) {
	list, _ := addresses()
	for _, a := range list {
		if a.Addr().String() == addr && a.leased() {
			rows = append(rows, apiv1.CheckResult{Name: "network", OK: true, Detail: addr + " is assigned by DHCP, and the other hosts depend on it",
				Advice: "reserve the address for this host on the DHCP server, or configure it statically"})
		}
	}
	return rows
}

// AddressTo is the address at which a node can reach this host for good: the one from which this host reaches the node, at host:port, or a lasting one of the
// same network. Without a route to the node there is none, which is no error: whoever connects to the node learns why.
func AddressTo(ctx context.Context, hostPort string) (addr netip.Addr, err error) {
	name, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		return addr, err
	}
	h, err := rtnl.Open()
	if err != nil {
		return addr, err
	}
	defer h.Close()
	node, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return addr, nil
	}
	routes, err := h.RouteGet(node[0].Unmap().AsSlice())
	if err != nil || len(routes) == 0 {
		return addr, nil
	}
	list, err := addresses()
	if err != nil {
		return addr, err
	}
	return instead(list, routes[0])
}

// instead is the address that a route has as its source, or one that lasts in place of it.
func instead(list []address, route netlink.Route) (addr netip.Addr, err error) {
	from, _ := netip.AddrFromSlice(route.Src)
	a, err := find(list, from.Unmap())
	if err != nil || a.ends() == "" {
		return a.Addr(), err
	}
	for _, b := range lasting(list) {
		if b.device == a.device && b.Masked() == a.Masked() {
			return b.Addr(), nil
		}
	}
	return addr, fmt.Errorf("%s, and its network has no permanent address; this host has %s", a.ends(), names(lasting(list)))
}

// OnlyAddress is the one at which other hosts can reach this one for good, if there is no choice: an IPv4 address, or else an IPv6 address.
// Of several it is the one on the device with the default route.
func OnlyAddress() (addr netip.Addr, err error) {
	list, err := addresses()
	if err != nil {
		return addr, err
	}
	all := lasting(list)
	if v4 := slices.DeleteFunc(slices.Clone(all), func(a address) bool { return a.Addr().Is6() }); len(v4) > 0 {
		all = v4
	}
	if len(all) > 1 {
		if routed := slices.DeleteFunc(slices.Clone(all), func(a address) bool { return !hasDefaultRoute(a) }); len(routed) == 1 {
			all = routed
		}
	}
	if len(all) != 1 {
		return addr, fmt.Errorf("cannot tell which address the other hosts should use for this one: it has %s", names(all))
	}
	return all[0].Addr(), nil
}

func hasDefaultRoute(a address) bool {
	link, err := netlink.LinkByName(a.device)
	if err != nil {
		return false
	}
	routes, _ := rtnl.RouteList(link, map[bool]int{true: netlink.FAMILY_V4, false: netlink.FAMILY_V6}[a.Addr().Is4()]) // none: people choose
	return slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Dst == nil || r.Dst.IP.IsUnspecified() })
}
