package main

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// table has the routes for packets from inside, and priority is that of the rules that lead there. Both are free on most hosts.
const (
	table    = 7401
	priority = 7401
)

// openTUN makes a device that gives and takes one IP packet at a time. It ends with the file.
func openTUN(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("tun: %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// route has the kernel give the device what comes from inside, and what comes to the address outside.
func route(c *Config) error {
	if forwards, err := os.ReadFile("/proc/sys/net/ipv4/ip_forward"); err != nil || strings.TrimSpace(string(forwards)) != "1" {
		return errors.New("IP forwarding is disabled on this host; enable it with sysctl -w net.ipv4.ip_forward=1")
	}
	link, err := netlink.LinkByName(c.TUN)
	if err == nil {
		err = netlink.LinkSetUp(link)
	}
	if err != nil {
		return fmt.Errorf("tun: %s: %w", c.TUN, err)
	}
	at := link.Attrs().Index
	routes := []netlink.Route{
		{LinkIndex: at, Dst: network(netip.PrefixFrom(c.Outside.Value, 32))},
		{LinkIndex: at, Dst: network(netip.MustParsePrefix("0.0.0.0/0")), Table: table},
	}
	for _, n := range c.Inside { // between themselves, nothing is translated
		routes = append(routes, netlink.Route{Dst: network(n.Value), Table: table, Type: unix.RTN_THROW})
	}
	for _, r := range routes {
		if err := netlink.RouteReplace(&r); err != nil {
			return fmt.Errorf("add the route to %s: %w", r.Dst, err)
		}
	}
	for _, r := range rules(c) {
		if err := netlink.RuleAdd(r); err != nil && !errors.Is(err, unix.EEXIST) { // after a kill it is still there
			return fmt.Errorf("add the rule for packets from %s: %w", r.Src, err)
		}
	}
	return nil
}

// unroute removes what does not end with the device.
func unroute(c *Config) {
	for _, r := range rules(c) {
		_ = netlink.RuleDel(r)
	}
	for _, n := range c.Inside {
		_ = netlink.RouteDel(&netlink.Route{Dst: network(n.Value), Table: table, Type: unix.RTN_THROW})
	}
}

func rules(c *Config) (all []*netlink.Rule) {
	for _, n := range c.Inside {
		r := netlink.NewRule()
		r.Src, r.Table, r.Priority = network(n.Value), table, priority
		all = append(all, r)
	}
	return all
}

func network(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}
