package input

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	classic "golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/tapdev"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// listenBuffer is how many bytes the kernel keeps until they are read.
const listenBuffer = 4 << 20

// listen records what comes in for the guest at the ports of its standby's bridge that are no taps, and so lead to switches. The bridge
// itself drops these packets: it has learned that the guest is behind that port. Nothing is recorded where this would receive more than the
// guest may get: at a bridge that does not learn addresses by itself, or that knows VLANs, and for a tap that is isolated.
func (n *recording) listen(h *rtnl.Handle, t Tap) error {
	if t.MAC == "" {
		return nil
	}
	mac, err := net.ParseMAC(t.MAC)
	if err != nil {
		return err
	}
	if len(mac) != 6 {
		return fmt.Errorf("%s is not an Ethernet address", mac)
	}
	tap, err := h.LinkByIndex(n.tap.Index)
	if err != nil {
		return err
	}
	if ok, err := mayListen(h, tap); !ok || err != nil {
		return err
	}
	links, err := h.LinkList()
	if err != nil {
		return err
	}
	var program struct {
		Listen *ebpf.Program `ebpf:"input_listen"`
	}
	if err := bpf.Load(&program, bpf.Config{MAC: [8]byte(append(mac, 0, 0))}, n.budget.sharedWith(nil)); err != nil {
		return err
	}
	defer program.Listen.Close()
	for _, port := range links {
		if _, isTap := port.(*netlink.Tuntap); isTap || port.Attrs().MasterIndex != tap.Attrs().MasterIndex {
			continue
		}
		l, err := openListener(port, program.Listen)
		if err != nil {
			return fmt.Errorf("%s: %w", port.Attrs().Name, err)
		}
		n.listeners = append(n.listeners, l)
		n.readers.Go(func() { readAll(l, n.readFlooded) })
		n.teachBridge = func() error { return teachBridge(h, tap, mac) }
	}
	return nil
}

func mayListen(h *rtnl.Handle, tap netlink.Link) (bool, error) {
	if tap.Attrs().MasterIndex == 0 {
		return false, nil
	}
	master, err := h.LinkByIndex(tap.Attrs().MasterIndex)
	if err != nil {
		return false, err
	}
	bridge, ok := master.(*netlink.Bridge)
	if !ok || knowsVLANs(bridge) {
		return false, nil
	}
	p, err := h.LinkGetProtinfo(tap)
	return err == nil && p.Learning && p.Flood && !p.Isolated, err
}

func knowsVLANs(b *netlink.Bridge) bool { return b.VlanFiltering != nil && *b.VlanFiltering }

// openListener opens a packet socket at a port of a bridge, which receives what filter accepts.
func openListener(port netlink.Link, filter *ebpf.Program) (*os.File, error) {
	nothing := []classic.Instruction{classic.RetConstant{}}
	fd, err := tapdev.Socket(port.Attrs().Index, nothing,
		tapdev.Option{unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1},
		tapdev.Option{unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1},
		tapdev.Option{unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, listenBuffer})
	if err != nil {
		return nil, err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ATTACH_BPF, filter.FD()); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), port.Attrs().Name), nil
}

// teachBridge tells the bridge of a tap that the guest is there now. The bridge would learn it from the
// guest's first packet, and until then drop what comes in for the guest at its former port.
func teachBridge(h *rtnl.Handle, tap netlink.Link, mac net.HardwareAddr) error {
	err := h.NeighSet(&netlink.Neigh{
		LinkIndex: tap.Attrs().Index, Family: unix.AF_BRIDGE, State: netlink.NUD_REACHABLE, Flags: netlink.NTF_MASTER, HardwareAddr: mac,
	})
	if err != nil {
		return fmt.Errorf("tell the bridge of %s where %s is: %w", tap.Attrs().Name, mac, err)
	}
	return nil
}
