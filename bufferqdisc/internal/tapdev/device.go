// Package tapdev makes TAP devices whose packets this process reads and writes. Their files have
// vnet headers, so that large (GSO) packets stay whole and checksums stay offloaded, both ways.
package tapdev

import (
	"errors"
	"fmt"
	"net"
	"os"
	"unsafe"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// offloads are what a packet may still need when it is read. For a packet that needs more, the
	// kernel does the work first, which is correct but slow.
	offloads    = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6 | unix.TUN_F_TSO_ECN
	offloadsUDP = unix.TUN_F_USO4 | unix.TUN_F_USO6 // since Linux 6.2

	VnetLen = 10 // length of struct virtio_net_hdr, before every frame read or written
	// MaxRead is the largest IP packet in a frame with two VLAN tags, and its vnet header.
	MaxRead = VnetLen + 65535 + 14 + 8
)

// Device is a TAP. It exists until it is closed.
type Device struct {
	Name  string
	Index int
	queue int // packets that the kernel keeps until they are read
	fd    int
}

// Open makes a TAP of that name, with room for so many packets. After an error there is none.
func Open(h *rtnl.Handle, name string, queue int) (*Device, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/net/tun (modprobe tun): %w", err)
	}
	d := &Device{Name: name, queue: queue, fd: fd}
	if err := d.configure(h); err != nil {
		d.Close()
		if errors.Is(err, unix.EBUSY) {
			err = fmt.Errorf("another process is using it: %w", err)
		}
		return nil, fmt.Errorf("TAP %s: %w", name, err)
	}
	return d, nil
}

func (d *Device) configure(h *rtnl.Handle) error {
	req, err := unix.NewIfreq(d.Name)
	if err != nil {
		return err
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR | unix.IFF_TUN_EXCL)
	if err := unix.IoctlIfreq(d.fd, unix.TUNSETIFF, req); err != nil {
		return err
	}
	if unix.IoctlSetInt(d.fd, unix.TUNSETOFFLOAD, offloads|offloadsUDP) != nil {
		if err := unix.IoctlSetInt(d.fd, unix.TUNSETOFFLOAD, offloads); err != nil {
			return fmt.Errorf("offloads: %w", err)
		}
	}
	link, err := h.LinkByName(d.Name)
	if err != nil {
		return err
	}
	d.Index = link.Attrs().Index
	if err := hook.Quiet(h, link); err != nil {
		return err
	}
	if err := d.setUp(h); err != nil {
		return err
	}
	// Without a qdisc, a packet is in the TAP's own queue when the guest's send returns, and not on its way there by another CPU.
	root := netlink.QdiscAttrs{LinkIndex: d.Index, Parent: netlink.HANDLE_ROOT}
	if err := h.QdiscReplace(&netlink.GenericQdisc{QdiscType: "noqueue", QdiscAttrs: root}); err != nil {
		return fmt.Errorf("noqueue: %w", err)
	}
	return nil
}

// Repair gives the device its queue and sets it up, if somebody else has changed that.
func (d *Device) Repair(h *rtnl.Handle) error {
	if d.Intact(h) == nil {
		return nil
	}
	return d.setUp(h)
}

func (d *Device) setUp(h *rtnl.Handle) error {
	if err := h.LinkSetTxQLen(d.Link(), d.queue); err != nil {
		return fmt.Errorf("queue of %d packets in %s: %w", d.queue, d.Name, err)
	}
	if err := h.LinkSetUp(d.Link()); err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	return nil
}

// Intact finds out whether the device is as we made it. A queue that somebody shortens loses its
// newest packets, and with them the end of an epoch.
func (d *Device) Intact(h *rtnl.Handle) error {
	l, err := h.LinkByIndex(d.Index)
	if err == nil && (l.Attrs().TxQLen != d.queue || l.Attrs().Flags&net.FlagUp == 0) {
		err = errors.New("another process changed it")
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", hook.ErrLost, d.Name, err)
	}
	return nil
}

func (d *Device) Link() netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: d.Name, Index: d.Index}}
}

// Read returns the oldest packet, which is valid until buf is used again. EAGAIN: there is none.
func (d *Device) Read(buf []byte) ([]byte, error) {
	n, err := d.call(unix.SYS_READ, buf)
	return buf[:n], err
}

func (d *Device) Write(p []byte) error {
	_, err := d.call(unix.SYS_WRITE, p)
	return err
}

// call does not wait, neither to read nor to write. So it does not tell Go's scheduler, which takes as long as the system call.
func (d *Device) call(number uintptr, p []byte) (int, error) {
	for {
		n, _, err := unix.RawSyscall(number, uintptr(d.fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		switch err {
		case 0:
			return int(n), nil
		case unix.EINTR:
		default:
			return 0, err
		}
	}
}

// File is for a goroutine that waits for packets. It replaces the Device, which must not be used or
// closed any more: the TAP exists until the file is closed.
func (d *Device) File() *os.File { return os.NewFile(uintptr(d.fd), d.Name) }

// FD stays the Device's.
func (d *Device) FD() int { return d.fd }

// Close may be called on nil.
func (d *Device) Close() {
	if d != nil {
		unix.Close(d.fd)
	}
}
