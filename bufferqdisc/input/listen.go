package input

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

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
	for _, port := range links {
		if _, isTap := port.(*netlink.Tuntap); isTap || port.Attrs().MasterIndex != tap.Attrs().MasterIndex {
			continue
		}
		fd, err := tapdev.Socket(port.Attrs().Index, forGuest(mac), tapdev.Option{unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1},
			tapdev.Option{unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1}, tapdev.Option{unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, listenBuffer})
		if err != nil {
			return fmt.Errorf("%s: %w", port.Attrs().Name, err)
		}
		l := os.NewFile(uintptr(fd), port.Attrs().Name)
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

// forGuest accepts packets to the guest's address and multicast, but none that the guest has sent, and
// none with a VLAN tag, which the socket would not show.
func forGuest(mac net.HardwareAddr) []bpf.Instruction {
	high, low := binary.BigEndian.Uint32(mac), uint32(binary.BigEndian.Uint16(mac[4:]))
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtVLANTagPresent},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 0, SkipTrue: 11},
		bpf.LoadAbsolute{Off: 6, Size: 4}, // source address
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: high, SkipTrue: 2},
		bpf.LoadAbsolute{Off: 10, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: low, SkipTrue: 7},
		bpf.LoadAbsolute{Off: 0, Size: 1}, // destination address
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 1, SkipTrue: 4},
		bpf.LoadAbsolute{Off: 0, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: high, SkipTrue: 3},
		bpf.LoadAbsolute{Off: 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: low, SkipTrue: 1},
		bpf.RetConstant{Val: maxFrame + 64},
		bpf.RetConstant{Val: 0},
	}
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
