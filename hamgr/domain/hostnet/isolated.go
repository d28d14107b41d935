package hostnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"sync/atomic"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Isolated is a network namespace that contains only the taps of a test copy of a guest. hamgr can connect to the copy,
// but the copy cannot reach anything. The namespace has no name, so it disappears when this process exits.
type Isolated struct {
	namespace netns.NsHandle
	taps      []string
	dials     atomic.Int64 // the number of calls to Dial
}

// Isolate moves taps into a new namespace and brings them up. They must never have been attached to a bridge.
func Isolate(nics []NIC) (*Isolated, error) {
	n := &Isolated{namespace: netns.None()}
	if err := n.setUp(nics); err != nil {
		n.Close()
		return nil, fmt.Errorf("create an isolated network: %w", err)
	}
	return n, nil
}

func (n *Isolated) setUp(nics []NIC) error {
	err := runOnOwnThread(func() (err error) {
		n.namespace, err = netns.New()
		return err
	})
	if err != nil {
		return err
	}
	for _, nic := range nics {
		n.taps = append(n.taps, nic.Tap)
	}
	move := func(tap netlink.Link) error { return netlink.LinkSetNsFd(tap, int(n.namespace)) }
	if err := SetTaps(nics, move); err != nil {
		return err
	}
	return n.configure(n.taps, (*netlink.Handle).LinkSetUp)
}

// runOnOwnThread runs f on a locked thread, which f may move to another network namespace. Afterwards the thread
// returns to its original namespace. If that fails, it stays locked, so the Go runtime terminates it.
func runOnOwnThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		original, err := netns.Get()
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer original.Close()
		err = f()
		if netns.Set(original) == nil {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// configure calls f for each of the named taps, with a netlink handle for the namespace.
func (n *Isolated) configure(taps []string, f func(h *netlink.Handle, tap netlink.Link) error) error {
	h, err := netlink.NewHandleAt(n.namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	for _, name := range taps {
		tap, err := h.LinkByName(name)
		if err != nil {
			return fmt.Errorf("find tap %s: %w", name, err)
		}
		if err := f(h, tap); err != nil {
			return fmt.Errorf("configure tap %s: %w", name, err)
		}
	}
	return nil
}

// Dial opens a TCP connection to the guest, from an address in the guest's subnet. Host names are resolved outside the
// namespace. It is unknown which interface has the address, so successive calls try each combination of tap and
// resolved address in turn.
func (n *Isolated) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	if len(n.taps) == 0 {
		return nil, errors.New("it has no network card")
	}

	attempt := int(n.dials.Add(1) - 1)
	guest, tapName := addrs[attempt/len(n.taps)%len(addrs)].Unmap(), n.taps[attempt%len(n.taps)]
	local := neighbourAddress(guest).AsSlice()
	err = n.configure([]string{tapName}, func(h *netlink.Handle, tap netlink.Link) error {
		addr := &netlink.Addr{IPNet: netlink.NewIPNet(local), Flags: unix.IFA_F_NODAD}
		if err := h.AddrReplace(tap, addr); err != nil {
			return err
		}
		return h.RouteReplace(&netlink.Route{
			LinkIndex: tap.Attrs().Index, Dst: netlink.NewIPNet(guest.AsSlice()), Scope: netlink.SCOPE_LINK,
		})
	})
	if err != nil {
		return nil, err
	}

	err = runOnOwnThread(func() error {
		if err := netns.Set(n.namespace); err != nil {
			return err
		}
		d := net.Dialer{KeepAlive: -1, LocalAddr: &net.TCPAddr{IP: local}}
		d.SetMultipathTCP(false)
		// Given a single IP address, the dialer creates its socket on this thread, and so in the namespace.
		conn, err = d.DialContext(ctx, network, net.JoinHostPort(guest.String(), port))
		return err
	})
	return conn, err
}

// neighbourAddress returns another host address in the guest's aligned block of four addresses. It is therefore in the
// guest's subnet, however small that is, and is neither the network nor the broadcast address.
func neighbourAddress(guest netip.Addr) netip.Addr {
	b := guest.AsSlice()
	if last := &b[len(b)-1]; *last&3 == 1 {
		*last++
	} else {
		*last = *last&^3 | 1
	}
	neighbour, _ := netip.AddrFromSlice(b)
	return neighbour
}

// Close releases the namespace.
func (n *Isolated) Close() { _ = n.namespace.Close() } // That fails harmlessly if it is not open.
