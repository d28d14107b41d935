// Package rtnl wraps package netlink (rtnetlink(7)) so that listings are complete. If links or filters change while the
// kernel lists them, it marks the dump as interrupted, and the query must be repeated. That is common on a host that
// starts and stops guests, so all listings in hamgr go through this package.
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

	// ESPRequestID marks the IPsec states and policies that encrypt hamgr's packet copies.
	ESPRequestID = 0x68616d67

	maxInterrupted = 20 // attempts that end with an interrupted dump
	maxTimeouts    = 2  // attempts that time out; few, because a guest may be paused meanwhile
)

// retryQuery repeats a query until its answer is complete. The query must have no side effects.
func retryQuery[T any](ask func() (T, error)) (answer T, err error) {
	for interrupted, silent := 0, 0; ; {
		answer, err = ask()
		switch {
		// EBUSY means that the dump of an earlier attempt, which timed out, is still in progress.
		case errors.Is(err, netlink.ErrDumpInterrupted), errors.Is(err, unix.EBUSY):
			interrupted++
		case errors.Is(err, unix.EAGAIN):
			silent++
		default:
			return answer, err
		}
		if interrupted == maxInterrupted || silent == maxTimeouts {
			return answer, Explain(err)
		}
		time.Sleep(time.Duration(interrupted) * time.Millisecond)
	}
}

// Explain adds an explanation to the errors for a timeout and an interrupted dump. It returns other errors unchanged.
func Explain(err error) error {
	switch {
	case errors.Is(err, unix.EAGAIN):
		return fmt.Errorf("the kernel did not respond within %v; is this host overloaded? (%w)", Timeout, err)
	case errors.Is(err, netlink.ErrDumpInterrupted):
		return fmt.Errorf("this host's network devices keep changing: %w", err)
	}
	return err
}

// LinkList lists the links in the network namespace of the calling thread.
func LinkList() ([]netlink.Link, error) { return retryQuery(netlink.LinkList) }

// AddrList lists a link's addresses.
func AddrList(l netlink.Link) ([]netlink.Addr, error) {
	return retryQuery(func() ([]netlink.Addr, error) { return netlink.AddrList(l, netlink.FAMILY_ALL) })
}

// RouteList returns the routes of one family through a link.
func RouteList(l netlink.Link, family int) ([]netlink.Route, error) {
	return retryQuery(func() ([]netlink.Route, error) { return netlink.RouteList(l, family) })
}

// NeighList returns the neighbours of all address families on a link.
func NeighList(linkIndex int) ([]netlink.Neigh, error) {
	return retryQuery(func() ([]netlink.Neigh, error) { return netlink.NeighList(linkIndex, netlink.FAMILY_ALL) })
}

// XfrmPolicyList returns the IPsec policies of one address family.
func XfrmPolicyList(family int) ([]netlink.XfrmPolicy, error) {
	return retryQuery(func() ([]netlink.XfrmPolicy, error) { return netlink.XfrmPolicyList(family) })
}

// LinkGetProtinfo returns the settings of a bridge port.
func LinkGetProtinfo(l netlink.Link) (netlink.Protinfo, error) {
	return retryQuery(func() (netlink.Protinfo, error) { return netlink.LinkGetProtinfo(l) })
}

// Interface is like net.InterfaceByName, but asks the kernel for one link instead of listing them all.
func Interface(name string) (*net.Interface, error) {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return nil, err
	}
	a := l.Attrs()
	return &net.Interface{Index: a.Index, MTU: a.MTU, Name: a.Name, HardwareAddr: a.HardwareAddr, Flags: a.Flags}, nil
}
