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

// Host is a network namespace for a test, which ends with it. What cannot be done there ends the test.
type Host struct {
	testing.TB
	Space netns.NsHandle
}

// NewHost makes one, and moves the test's thread to it.
func NewHost(t testing.TB) Host {
	t.Helper()
	check.NeedRoot(t)
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	space, err := netns.New()
	h := Host{t, space}
	h.Must(err)
	t.Cleanup(func() { space.Close() })
	return h
}

// Enter moves the test's thread to the host.
func (h Host) Enter() { h.Must(netns.Set(h.Space)) }

// Must ends the test at an error.
func (h Host) Must(err error) { h.Helper(); check.Must(h, err) }

// Traces is what there is at the host, see the function.
func (h Host) Traces() string {
	h.Helper()
	h.Enter()
	all, err := Traces()
	h.Must(err)
	return all
}

// WantTraces fails the test unless devices, qdiscs and filters are what they were.
func (h Host) WantTraces(before string) {
	h.Helper()
	if after := h.Traces(); after != before {
		h.Errorf("there is:\n%s\nand was\n%s", after, before)
	}
}

// Link is the device with a name.
func (h Host) Link(name string) netlink.Link { return ByName(h, name) }

// ByName is the device of that name in the namespace of the test's thread.
func ByName(t testing.TB, name string) netlink.Link {
	t.Helper()
	l, err := netlink.LinkByName(name)
	check.Must(t, err)
	return l
}

// Clsact is the qdisc on which filters hang.
func Clsact(l netlink.Link) *netlink.Clsact {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: l.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// Socket is a packet socket at a device, with vnet headers. It is closed with the test. Unless it receives, it only sends.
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

// Frame has a sequence number behind its Ethernet header; nothing on the way looks further. Before it is a vnet header.
func Frame(src, dst net.HardwareAddr, etherType uint16, seq uint32, size int) []byte {
	p := make([]byte, VnetHeader, VnetHeader+max(size, 60))
	p = append(append(p, dst...), src...)
	p = binary.BigEndian.AppendUint16(p, etherType)
	p = binary.BigEndian.AppendUint32(p, seq)
	return p[:cap(p)]
}

// Up takes devices up.
func (h Host) Up(names ...string) {
	h.Helper()
	for _, name := range names {
		h.Must(netlink.LinkSetUp(h.Link(name)))
	}
}

// Bridge makes a bridge that is up.
func (h Host) Bridge(name string) {
	h.Helper()
	h.Must(Make(name))
	h.Up(name)
}

// Tap makes a tap, on a bridge if one is named, and returns QEMU's end.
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
