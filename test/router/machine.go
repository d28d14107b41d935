// Package router provides machines for tests of network functions. Each is a network namespace, so it starts
// immediately. Some are Linux routers whose firewall drops and counts the packets of unknown flows. They are connected
// through taps, as guests are, and this process takes the place of QEMU.
//
//	client -- switch -- a host's bridge -- tap -- router -- tap -- a host's bridge -- switch -- server
package router

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/netspace"
)

// Machine is a network namespace that exists until it is closed.
type Machine struct{ space netns.NsHandle }

// NewMachine creates a machine without links.
func NewMachine() (*Machine, error) {
	m := &Machine{}
	err := netspace.OnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("a network namespace (needs root): %w", err)
		}
		m.space, err = netns.Get()
		return err
	})
	return m, err
}

// Do runs a function in the machine's namespace. The sockets and processes that it creates stay there.
func (m *Machine) Do(f func() error) error { return netspace.In(m.space, f) }

// Close removes the machine as soon as its last socket is closed.
func (m *Machine) Close() error { return m.space.Close() }

// Station connects a machine to a bridge in the calling thread's namespace. The numbers determine its addresses, and
// host 1 is its gateway.
func (m *Machine) Station(to string, network int, numbers ...int) error {
	here, err := netns.Get()
	if err != nil {
		return err
	}
	defer here.Close()
	port := fmt.Sprint(to, "-", network, "-", numbers[0])
	err = m.Do(func() error {
		v := &netlink.Veth{LinkAttrs: bridge.Named("eth0"), PeerName: port, PeerNamespace: netlink.NsFd(here)}
		if err := netlink.LinkAdd(v); err != nil {
			return err
		}
		return configure("eth0", network, true, numbers...)
	})
	return errors.Join(err, bridge.PlugIn(to, port))
}

// configure gives a link the addresses for these numbers, and optionally a route through host 1.
func configure(name string, network int, route bool, numbers ...int) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return err
	}
	for _, format := range []string{"10.%d.0.%d", "fd0%d::%d"} {
		for _, n := range numbers {
			ip := net.ParseIP(fmt.Sprintf(format, network, n))
			mask := net.CIDRMask(64, 128)
			if ip.To4() != nil {
				mask = net.CIDRMask(24, 32)
			}
			a := &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: mask}, Flags: unix.IFA_F_NODAD}
			if err := netlink.AddrAdd(link, a); err != nil {
				return err
			}
		}
		if route {
			gateway := net.ParseIP(fmt.Sprintf(format, network, 1))
			if err := netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: gateway}); err != nil {
				return err
			}
		}
	}
	return nil
}
