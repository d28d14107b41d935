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

// Policy rules send packets from the inside networks to a separate routing table. Most hosts use neither number.
const (
	routeTable   = 7401
	rulePriority = 7401
)

// addRoutes routes packets from the inside networks, and packets for the outside address, to the TUN device.
func addRoutes(c *Config) error {
	forwarding, err := os.ReadFile("/proc/sys/net/ipv4/ip_forward")
	if err != nil || strings.TrimSpace(string(forwarding)) != "1" {
		return errors.New("IP forwarding is disabled on this host; enable it with sysctl -w net.ipv4.ip_forward=1")
	}
	link, err := netlink.LinkByName(c.TUN)
	if err != nil {
		return fmt.Errorf("tun: find %s: %w", c.TUN, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("tun: bring %s up: %w", c.TUN, err)
	}

	index := link.Attrs().Index
	routes := []netlink.Route{
		{LinkIndex: index, Dst: ipNet(netip.PrefixFrom(c.Outside.Value, 32))},
		{LinkIndex: index, Dst: ipNet(netip.MustParsePrefix("0.0.0.0/0")), Table: routeTable},
	}

	for _, n := range c.Inside { // traffic between inside networks is not translated
		routes = append(routes, netlink.Route{Dst: ipNet(n.Value), Table: routeTable, Type: unix.RTN_THROW})
	}
	for _, r := range routes {
		if err := netlink.RouteReplace(&r); err != nil {
			return fmt.Errorf("add the route to %s: %w", r.Dst, err)
		}
	}

	for _, r := range rules(c) {
		if err := netlink.RuleAdd(r); err != nil && !errors.Is(err, unix.EEXIST) { // a killed process leaves its rules
			return fmt.Errorf("add the rule for packets from %s: %w", r.Src, err)
		}
	}
	return nil
}

// removeRoutes removes the rules and routes that the kernel does not delete with the TUN device.
func removeRoutes(c *Config) {
	for _, r := range rules(c) {
		_ = netlink.RuleDel(r)
	}
	for _, n := range c.Inside {
		_ = netlink.RouteDel(&netlink.Route{Dst: ipNet(n.Value), Table: routeTable, Type: unix.RTN_THROW})
	}
}

// rules returns one policy rule for each inside network.
func rules(c *Config) (all []*netlink.Rule) {
	for _, n := range c.Inside {
		r := netlink.NewRule()
		r.Src, r.Table, r.Priority = ipNet(n.Value), routeTable, rulePriority
		all = append(all, r)
	}
	return all
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}
