package hostnet

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/tickle"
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

// Replies has a packet socket on each tap of a guest, which receives the guest's replies to clients.
type Replies counter

// WatchReplies opens the sockets. If that fails for some taps, it returns the others together with the error.
func WatchReplies(nics []NIC) (r Replies, err error) {
	for _, n := range nics {
		var c counter
		tap, e := netlink.LinkByName(n.Tap)
		if e == nil {
			c, e = newCounter(slices.Concat(fromGuest, isReply), tap)
		}
		r, err = append(r, c...), errors.Join(err, e)
	}
	return r, err
}

// Close closes all sockets.
func (r Replies) Close() { counter(r).close() }

// First waits for the first reply and returns its time, or zero if ctx ends before. It closes all sockets.
func (r Replies) First(ctx context.Context) (at time.Time) {
	defer context.AfterFunc(ctx, r.Close)()
	var once sync.Once
	var all sync.WaitGroup
	for _, socket := range r {
		all.Go(func() {
			if _, _, err := socket.ReadFrom(make([]byte, 1)); err == nil { // Otherwise the socket or the tap is gone.
				once.Do(func() { at = time.Now(); r.Close() })
			}
			socket.Close()
		})
	}
	all.Wait()
	return at
}

// fromGuest is a BPF filter that drops the packets that are sent to the guest.
var fromGuest = []bpf.Instruction{
	bpf.LoadExtension{Num: bpf.ExtType},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 1},
	bpf.RetConstant{Val: 0},
}

// isReply is a BPF filter that accepts TCP segments with the ACK flag. A restored guest also sends announcements and
// requests, but no client is waiting for those.
var isReply = tickle.Filter(tcpACK)

const tcpACK = 0x10
