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

// Isolated is a network namespace with nothing but the taps of one guest. It has no name, and ends with this process.
type Isolated struct {
	space netns.NsHandle
	taps  []string
	turn  atomic.Int64
}

// Isolate moves taps into a new namespace. They have been in no bridge.
func Isolate(nics []NIC) (n *Isolated, err error) {
	n = &Isolated{space: netns.None()}
	err = away(func() (err error) { n.space, err = netns.New(); return err })
	for i := 0; i < len(nics) && err == nil; i++ {
		var link netlink.Link
		if link, err = netlink.LinkByName(nics[i].Tap); err == nil {
			err = netlink.LinkSetNsFd(link, int(n.space))
		}
		n.taps = append(n.taps, nics[i].Tap)
	}
	if err == nil {
		err = n.configure(func(h *netlink.Handle, _ int, tap netlink.Link) error { return h.LinkSetUp(tap) })
	}
	if err != nil {
		n.Close()
		return nil, fmt.Errorf("create an isolated network: %w", err)
	}
	return n, nil
}

// away runs f on a thread that f may move to another namespace, and brings that thread back.
func away(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer home.Close()
		err = f()
		if netns.Set(home) == nil { // else the thread ends with this goroutine
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

func (n *Isolated) configure(each func(h *netlink.Handle, i int, tap netlink.Link) error) error {
	h, err := netlink.NewHandleAt(n.space, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	for i, name := range n.taps {
		tap, err := h.LinkByName(name)
		if err == nil {
			err = each(h, i, tap)
		}
		if err != nil {
			return fmt.Errorf("tap %s: %w", name, err)
		}
	}
	return nil
}

// Dial connects to the guest from a neighbouring address. Nobody knows which card has the guest's address, so each call takes the next
// one. Names are resolved outside.
func (n *Isolated) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	if len(n.taps) == 0 {
		return nil, errors.New("it has no network card")
	}
	turn := int(n.turn.Add(1) - 1)
	guest, card := found[turn/len(n.taps)%len(found)].Unmap(), turn%len(n.taps)
	own := neighbour(guest)
	err = n.configure(func(h *netlink.Handle, i int, tap netlink.Link) error {
		if i != card {
			return nil
		}
		if err := h.AddrReplace(tap, &netlink.Addr{IPNet: netlink.NewIPNet(own.AsSlice()), Flags: unix.IFA_F_NODAD}); err != nil {
			return err
		}
		return h.RouteReplace(&netlink.Route{LinkIndex: tap.Attrs().Index, Dst: netlink.NewIPNet(guest.AsSlice()), Scope: netlink.SCOPE_LINK})
	})
	if err != nil {
		return nil, err
	}
	err = away(func() (err error) {
		if err = netns.Set(n.space); err == nil {
			d := net.Dialer{KeepAlive: -1, LocalAddr: &net.TCPAddr{IP: own.AsSlice()}}
			d.SetMultipathTCP(false)
			conn, err = d.DialContext(ctx, network, net.JoinHostPort(guest.String(), port)) // with one address, on this thread
		}
		return err
	})
	return conn, err
}

// neighbour is another host's address in each subnet of four addresses or more that has the guest's.
func neighbour(guest netip.Addr) netip.Addr {
	b := guest.AsSlice()
	if last := &b[len(b)-1]; *last&3 == 1 {
		*last++
	} else {
		*last = *last&^3 | 1
	}
	own, _ := netip.AddrFromSlice(b)
	return own
}

// Close ends the namespace.
func (n *Isolated) Close() {
	if n.space.IsOpen() {
		_ = n.space.Close()
	}
}
