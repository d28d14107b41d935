package netcheck

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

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
