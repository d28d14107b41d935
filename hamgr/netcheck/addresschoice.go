package netcheck

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"

	"github.com/hamgr/hamgr/internal/rtnl"
)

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
