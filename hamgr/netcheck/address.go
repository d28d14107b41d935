package netcheck

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// address is an IP address of this host.
type address struct {
	netip.Prefix
	device string
	flags  int // IFA_F_* in linux/if_addr.h
}

// String returns the address and its device.
func (a address) String() string { return fmt.Sprintf("%s (%s)", a.Addr(), a.device) }

// problem returns the reason why the host will lose the address, or why other hosts cannot use it. It returns "" for a
// usable address.
func (a address) problem() string {
	var format string
	switch {
	case a.flags&unix.IFA_F_DADFAILED != 0:
		format = "%s is also used by another host, so %s has disabled it (duplicate address)"
	case a.flags&unix.IFA_F_TEMPORARY != 0 && a.Addr().Is6(): // For IPv4, the flag means "secondary".
		format = "%s is a temporary address, which %s replaces after a day (IPv6 privacy extensions)"
	case a.flags&unix.IFA_F_DEPRECATED != 0 && !a.permanent():
		format = "%s is about to expire on %s (its preferred lifetime has ended)"
	case a.Addr().IsLinkLocalUnicast() && (a.Addr().Is6() || !a.permanent()):
		format = "%s is a link-local address of %s"
	default:
		return ""
	}
	return fmt.Sprintf(format, a.Addr(), a.device)
}

func (a address) permanent() bool { return a.flags&unix.IFA_F_PERMANENT != 0 }

// leased reports whether the address comes from a DHCP server. DHCPv6 assigns /128 addresses, whereas autoconfigured
// (SLAAC) addresses have the length of the router's prefix.
func (a address) leased() bool {
	return !a.permanent() && (a.Addr().Is4() || a.Bits() == a.Addr().BitLen())
}

// localAddresses returns all addresses of this host.
func localAddresses() (list []address, err error) {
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

// findAddress looks up addr in the list of local addresses. Any loopback address counts as local.
func findAddress(list []address, addr netip.Addr) (address, error) {
	if at := slices.IndexFunc(list, func(a address) bool { return a.Addr() == addr }); at >= 0 {
		return list[at], nil
	}
	if addr.IsLoopback() {
		return address{netip.PrefixFrom(addr, addr.BitLen()), "lo", unix.IFA_F_PERMANENT}, nil
	}
	return address{}, fmt.Errorf("%s is not an address of this host, which has %s", addr, describe(stable(list)))
}

func describe(list []address) string {
	if len(list) == 0 {
		return "no permanent address"
	}
	var all []string
	for _, a := range list {
		all = append(all, a.String())
	}
	return strings.Join(all, ", ")
}

// stable returns the addresses at which other hosts can reach this one in the long term. It omits libvirt's own
// networks, which lead only to local guests.
func stable(list []address) []address {
	return filter(list, func(a address) bool {
		return a.problem() == "" && !a.Addr().IsLoopback() && !strings.HasPrefix(a.device, "virbr")
	})
}

func filter(list []address, keep func(address) bool) []address {
	return slices.DeleteFunc(slices.Clone(list), func(a address) bool { return !keep(a) })
}

// CheckAddress returns an error if other hosts cannot rely on reaching this host at addr.
func CheckAddress(addr netip.Addr) error {
	list, err := localAddresses()
	if err != nil {
		return err
	}
	a, err := findAddress(list, addr.WithZone(""))
	if err != nil {
		return err
	}
	if why := a.problem(); why != "" {
		return fmt.Errorf("%s; this host also has %s", why, describe(stable(list)))
	}
	return nil
}

// checkLease returns a warning if addr comes from a DHCP server. Such an address works until the server assigns it to
// another host.
func checkLease(addr string) (rows []apiv1.CheckResult) {
	list, _ := localAddresses()
	for _, a := range list {
		if a.Addr().String() == addr && a.leased() {
			rows = append(rows, apiv1.CheckResult{
				Name: "network", OK: true, Detail: addr + " is assigned by DHCP, and the other hosts depend on it",
				Advice: "reserve the address for this host on the DHCP server, or configure it statically",
			})
		}
	}
	return rows
}

// AddressTo returns a stable address at which the node at hostPort can reach this host. That is the source address of
// the route to the node, or a stable address in the same network.
//
// If there is no route, AddressTo returns the zero address and no error. The caller gets a better error when it
// connects to the node.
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

	list, err := localAddresses()
	if err != nil {
		return addr, err
	}
	return stableSource(list, routes[0])
}

// stableSource returns the route's source address if it is stable, and otherwise a stable address in the same network.
func stableSource(list []address, route netlink.Route) (addr netip.Addr, err error) {
	from, _ := netip.AddrFromSlice(route.Src)
	a, err := findAddress(list, from.Unmap())
	if err != nil || a.problem() == "" {
		return a.Addr(), err
	}
	for _, b := range stable(list) {
		if b.device == a.device && b.Masked() == a.Masked() {
			return b.Addr(), nil
		}
	}
	return addr, fmt.Errorf("%s, and its network has no permanent address; this host has %s",
		a.problem(), describe(stable(list)))
}

// OnlyAddress returns this host's stable address, and fails if the choice is ambiguous. It prefers IPv4 to IPv6, and
// then the device that has the default route.
func OnlyAddress() (addr netip.Addr, err error) {
	list, err := localAddresses()
	if err != nil {
		return addr, err
	}
	all := stable(list)
	if v4 := filter(all, func(a address) bool { return a.Addr().Is4() }); len(v4) > 0 {
		all = v4
	}
	if routed := filter(all, hasDefaultRoute); len(routed) == 1 {
		all = routed
	}
	if len(all) != 1 {
		return addr, fmt.Errorf("cannot tell which address the other hosts should use for this one: it has %s",
			describe(all))
	}
	return all[0].Addr(), nil
}

func hasDefaultRoute(a address) bool {
	link, err := netlink.LinkByName(a.device)
	if err != nil {
		return false
	}
	routes, _ := rtnl.RouteList(link, nl.GetIPFamily(a.Addr().AsSlice())) // After an error, the user has to choose.
	return slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Dst == nil || r.Dst.IP.IsUnspecified() })
}
