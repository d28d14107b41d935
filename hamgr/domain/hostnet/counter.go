package hostnet

import (
	"encoding/binary"
	"fmt"
	"net"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// counter counts the frames that match a filter on some ports. It has one packet socket for each port. It never reads
// from them, and uses only their statistics. A nil counter counts nothing.
type counter []*packet.Conn

func newCounter(filter []bpf.Instruction, ports ...netlink.Link) (c counter, err error) {
	program, err := bpf.Assemble(filter)
	if err != nil {
		return nil, err
	}
	for _, port := range ports {
		device := &net.Interface{Index: port.Attrs().Index}
		conn, err := packet.Listen(device, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: program})
		if err != nil {
			c.close()
			return nil, fmt.Errorf("count packets at %s: %w", port.Attrs().Name, err)
		}
		// With the smallest receive buffer, the kernel queues only one frame, but still counts the others.
		if raw, err := conn.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 0) })
		}
		c = append(c, conn)
	}
	return c, nil
}

// take returns the number of frames since the previous call.
func (c counter) take() (n int, err error) {
	for _, conn := range c {
		stats, err := conn.Stats()
		if err != nil {
			return n, fmt.Errorf("count packets: %w", err)
		}
		n += int(stats.Packets)
	}
	return n, nil
}

func (c counter) close() {
	for _, conn := range c {
		conn.Close()
	}
}

// Offsets in an Ethernet header. Classic BPF loads at most four bytes, so a MAC address takes two comparisons.
const (
	destinationOffset = 0
	sourceOffset      = 6
	etherTypeOffset   = 12
	ethernetHeaderLen = 14
)

// toGuest returns a filter for the frames of one EtherType that other hosts send to a guest. It excludes frames from
// the bridge's own address, which come from this host.
func toGuest(etherType uint16, guest, bridge net.HardwareAddr) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: etherTypeOffset, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(etherType), SkipTrue: 9},
		bpf.LoadAbsolute{Off: destinationOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(guest), SkipTrue: 7},
		bpf.LoadAbsolute{Off: destinationOffset + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(guest[4:])), SkipTrue: 5},
		bpf.LoadAbsolute{Off: sourceOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(bridge), SkipTrue: 2},
		bpf.LoadAbsolute{Off: sourceOffset + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(binary.BigEndian.Uint16(bridge[4:])), SkipTrue: 1},
		bpf.RetConstant{Val: 1}, // match
		bpf.RetConstant{Val: 0}, // no match
	}
}

// fromMAC returns a filter for the frames with the given source address.
func fromMAC(mac net.HardwareAddr) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: sourceOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(mac), SkipTrue: 3},
		bpf.LoadAbsolute{Off: sourceOffset + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(mac[4:])), SkipTrue: 1},
		bpf.RetConstant{Val: 1}, // match
		bpf.RetConstant{Val: 0}, // no match
	}
}
