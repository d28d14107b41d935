package bridge

import (
	"encoding/binary"
	"errors"
	"net"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// Host is a network namespace that exists for the duration of a test. Its methods stop the test if they fail.
type Host struct {
	testing.TB
	Space netns.NsHandle
}

// NewHost creates a Host, and moves the test's thread into it.
func NewHost(t testing.TB) Host {
	t.Helper()
	check.NeedRoot(t)
	runtime.LockOSThread() // It is never unlocked, so the thread exits with the test.
	space, err := netns.New()
	h := Host{t, space}
	h.Must(err)
	t.Cleanup(func() { space.Close() })
	return h
}

// Enter moves the test's thread to the host.
func (h Host) Enter() { h.Must(netns.Set(h.Space)) }

// Must stops the test if err is not nil.
func (h Host) Must(err error) { h.Helper(); check.Must(h, err) }

// Traces returns the result of the function Traces on this host.
func (h Host) Traces() string {
	h.Helper()
	h.Enter()
	all, err := Traces()
	h.Must(err)
	return all
}

// WantTraces fails the test if the devices, qdiscs or filters have changed.
func (h Host) WantTraces(before string) {
	h.Helper()
	if after := h.Traces(); after != before {
		h.Errorf("there is:\n%s\nand was\n%s", after, before)
	}
}

// Link returns the device with the given name.
func (h Host) Link(name string) netlink.Link { return ByName(h, name) }

// ByName returns the device with the given name in the namespace of the test's thread.
func ByName(t testing.TB, name string) netlink.Link {
	t.Helper()
	l, err := netlink.LinkByName(name)
	check.Must(t, err)
	return l
}

// Clsact returns the qdisc that filters are attached to.
func Clsact(l netlink.Link) *netlink.Clsact {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: l.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// Socket opens a packet socket with vnet headers on a device, and closes it when the test ends. Receiving is optional.
func Socket(t testing.TB, device string, receives bool) int {
	t.Helper()
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	check.Must(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	at := &unix.SockaddrLinklayer{Ifindex: ByName(t, device).Attrs().Index}
	if receives {
		at.Protocol = binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	}
	check.Must(t, errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20),
		unix.Bind(fd, at)))
	return fd
}

// Frame returns a vnet header and an Ethernet header, followed by a sequence number. Nothing on its path parses the
// payload.
func Frame(src, dst net.HardwareAddr, etherType uint16, seq uint32, size int) []byte {
	p := make([]byte, VnetHeader, VnetHeader+max(size, 60))
	p = append(append(p, dst...), src...)
	p = binary.BigEndian.AppendUint16(p, etherType)
	p = binary.BigEndian.AppendUint32(p, seq)
	return p[:cap(p)]
}

// Up brings devices up.
func (h Host) Up(names ...string) {
	h.Helper()
	for _, name := range names {
		h.Must(netlink.LinkSetUp(h.Link(name)))
	}
}

// Bridge creates a bridge, and brings it up.
func (h Host) Bridge(name string) {
	h.Helper()
	h.Must(Make(name))
	h.Up(name)
}

// Tap creates a tap, adds it to a bridge if one is named, and returns QEMU's end of it.
func (h Host) Tap(name, bridge string) int {
	h.Helper()
	fd, err := OpenTAP(name)
	h.Must(err)
	h.Cleanup(func() { unix.Close(fd) })
	if bridge != "" {
		h.Must(PlugIn(bridge, name))
	}
	return fd
}
