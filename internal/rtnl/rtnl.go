// Package rtnl asks the kernel about its network (rtnetlink(7)), by package netlink, and gets whole answers. When something changes
// while the kernel lists links, filters or the like, it says that the list may lack some of them, and has to be asked again.
// A host that starts and stops guests has this often. So whatever lists anything does it here.
package rtnl

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// Timeout bounds the wait for one answer.
	Timeout = 2 * time.Second

	interruptedMost = 20 // lists in a row in which something changed
	silentMost      = 2  // answers in a row that did not come: a guest may stand still meanwhile
)

// whole asks until the answer is whole. The question must not change anything.
func whole[T any](ask func() (T, error)) (answer T, err error) {
	for interrupted, silent := 0, 0; ; {
		answer, err = ask()
		switch {
		case errors.Is(err, netlink.ErrDumpInterrupted), errors.Is(err, unix.EBUSY): // the rest of an answer that came too late is under way
			interrupted++
		case errors.Is(err, unix.EAGAIN):
			silent++
		default:
			return answer, err
		}
		if interrupted == interruptedMost || silent == silentMost {
			return answer, InWords(err)
		}
		time.Sleep(time.Duration(interrupted) * time.Millisecond)
	}
}

// InWords says what an error means that package netlink hands on as it is.
func InWords(err error) error {
	switch {
	case errors.Is(err, unix.EAGAIN):
		return fmt.Errorf("the kernel did not respond within %v; is this host overloaded? (%w)", Timeout, err)
	case errors.Is(err, netlink.ErrDumpInterrupted):
		return fmt.Errorf("this host's network devices keep changing: %w", err)
	}
	return err
}

// LinkList lists the links in the network namespace of the calling thread.
func LinkList() ([]netlink.Link, error) { return whole(netlink.LinkList) }

// AddrList lists a link's addresses.
func AddrList(l netlink.Link) ([]netlink.Addr, error) {
	return whole(func() ([]netlink.Addr, error) { return netlink.AddrList(l, netlink.FAMILY_ALL) })
}

// RouteList returns the routes of one family through a link.
func RouteList(l netlink.Link, family int) ([]netlink.Route, error) {
	return whole(func() ([]netlink.Route, error) { return netlink.RouteList(l, family) })
}

// NeighList returns the neighbours of all address families on a link.
func NeighList(linkIndex int) ([]netlink.Neigh, error) {
	return whole(func() ([]netlink.Neigh, error) { return netlink.NeighList(linkIndex, netlink.FAMILY_ALL) })
}

// LinkGetProtinfo is how a bridge treats a port.
func LinkGetProtinfo(l netlink.Link) (netlink.Protinfo, error) {
	return whole(func() (netlink.Protinfo, error) { return netlink.LinkGetProtinfo(l) })
}

// Interface is net.InterfaceByName, which looks for the name in a list.
func Interface(name string) (*net.Interface, error) {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return nil, err
	}
	a := l.Attrs()
	return &net.Interface{Index: a.Index, MTU: a.MTU, Name: a.Name, HardwareAddr: a.HardwareAddr, Flags: a.Flags}, nil
}
