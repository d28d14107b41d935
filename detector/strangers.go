package detector

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// Anybody who can reach the heartbeat port can fill a socket's buffer. So each path has two sockets on that port, and a
// filter in the kernel chooses between them by the source address (SO_ATTACH_REUSEPORT_CBPF in socket(7)). The first
// gets the datagrams of peers, and the second those of everybody else.
//
// Both are read, and handled in the same way. So a missing or outdated filter loses no heartbeat, and neither does a
// peer behind a NAT. Probes from nodes that are not peers are answered too. None of this needs privileges.

const (
	// receiveBuffer holds several seconds of heartbeats from 64 peers. Without CAP_NET_ADMIN, net.core.rmem_max limits it.
	receiveBuffer = 4 << 20
	// The reader of the strangers' socket rests after so many useless datagrams, so that a flood costs little CPU time.
	junkPerRest, junkRest = 16, time.Millisecond

	// The indexes of the sockets in their group.
	peersSocket, strangersSocket = 0, 1
	// networkHeader is SKF_NET_OFF, the offset at which a filter finds the IP header.
	networkHeader = 0xfff00000
)

// sourceFilter separates the peers of one path from strangers. Detector.mu guards its maps and installed.
type sourceFilter struct {
	strangers *net.UDPConn // nil if it could not be opened; the peers' socket then gets everything
	secret    uint32       // odd; keeps a stranger from choosing an IPv6 address with a peer's key

	configured map[string]string     // each peer's host:port
	observed   map[string]netip.Addr // the source of a peer's heartbeats, if they have arrived at the strangers' socket
	installed  []uint32              // the sorted keys in the kernel's filter
}

// newSourceFilter adds the strangers' socket to the port of peers, which c.listen has opened.
func (c *Config) newSourceFilter(peers *net.UDPConn) *sourceFilter {
	f := &sourceFilter{secret: rand.Uint32() | 1, observed: map[string]netip.Addr{}}
	sharePort := func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }

	// The peers' socket was bound without this option, so a second daemon still cannot have the port.
	_ = sockets.ControlConn(peers, func(fd int) error { // Without the option, the port is refused below.
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, receiveBuffer) != nil {
			_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBuffer) // The default works too.
		}
		return sharePort(fd)
	})
	shared := Config{Control: func(network, address string, conn syscall.RawConn) error {
		_ = conn.Control(func(fd uintptr) { _ = sharePort(int(fd)) }) // Likewise.
		if c.Control == nil {
			return nil
		}
		return c.Control(network, address, conn)
	}}
	f.strangers, _ = shared.listen(peers.LocalAddr().String()) // Heartbeats also arrive without it.
	return f
}

// setPeers replaces the peers. It forgets the observed address of one that has left or moved.
func (f *sourceFilter) setPeers(addrs map[string]string) {
	maps.DeleteFunc(f.observed, func(name string, _ netip.Addr) bool {
		addr, stays := addrs[name]
		return !stays || addr != f.configured[name]
	})
	f.configured = addrs
	f.install()
}

// observe records the source of an authentic heartbeat that the filter did not recognize.
func (f *sourceFilter) observe(peer string, from netip.Addr) {
	if _, known := f.configured[peer]; known {
		f.observed[peer] = from
		f.install()
	}
}

// install updates the kernel's filter if the addresses have changed. After a failure, the previous filter stays until
// they change again.
func (f *sourceFilter) install() {
	keys := []uint32{}
	for name, hostPort := range f.configured {
		if addr, err := netip.ParseAddrPort(hostPort); err == nil {
			keys = append(keys, f.key(addr.Addr()))
		}
		if addr, ok := f.observed[name]; ok {
			keys = append(keys, f.key(addr))
		}
	}
	slices.Sort(keys)
	if f.strangers == nil || f.installed != nil && slices.Equal(keys, f.installed) {
		return
	}
	f.installed = keys

	raw, _ := bpf.Assemble(f.program(keys)) // All instructions are valid.
	code := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		code[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	_ = sockets.ControlConn(f.strangers, func(fd int) error {
		program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, &program)
	})
}

// key reduces an address to 32 bits, as program does. Comparing whole IPv6 addresses would make the program too large
// for older kernels, whose net.core.optmem_max is 20 KiB. With keys, that is enough for 600 addresses.
func (f *sourceFilter) key(addr netip.Addr) (key uint32) {
	b := addr.Unmap().AsSlice()
	if len(b) == net.IPv4len {
		return binary.BigEndian.Uint32(b)
	}
	for word := range slices.Chunk(b, 4) {
		key = (key ^ binary.BigEndian.Uint32(word)) * f.secret
		key ^= key >> 16
	}
	return key
}

// program returns the filter, whose result is the index of a socket.
func (f *sourceFilter) program(keys []uint32) []bpf.Instruction {
	const source4, source6 = networkHeader + 12, networkHeader + 8
	key6 := []bpf.Instruction{bpf.LoadConstant{Dst: bpf.RegA}}
	for word := range uint32(4) {
		key6 = append(key6,
			bpf.TAX{}, bpf.LoadAbsolute{Off: source6 + 4*word, Size: 4}, bpf.ALUOpX{Op: bpf.ALUOpXor},
			bpf.ALUOpConstant{Op: bpf.ALUOpMul, Val: f.secret},
			bpf.TAX{}, bpf.ALUOpConstant{Op: bpf.ALUOpShiftRight, Val: 16}, bpf.ALUOpX{Op: bpf.ALUOpXor})
	}

	p := append([]bpf.Instruction{
		bpf.LoadAbsolute{Off: networkHeader, Size: 1},
		bpf.ALUOpConstant{Op: bpf.ALUOpShiftRight, Val: 4}, // the IP version
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 4, SkipTrue: 2},
		bpf.LoadAbsolute{Off: source4, Size: 4},
		bpf.Jump{Skip: uint32(len(key6))},
	}, key6...)
	for _, key := range keys {
		p = append(p, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: key, SkipTrue: 1}, bpf.RetConstant{Val: peersSocket})
	}
	return append(p, bpf.RetConstant{Val: strangersSocket})
}

// receiveStrangers reads the strangers' socket of a path until it is closed.
func (d *Detector) receiveStrangers(f *sourceFilter, take func([]byte) (packet, bool)) {
	buf, replied := make([]byte, maxPacket), replies{}
	for junk := 0; ; {
		n, from, err := f.strangers.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		answer, sender, useful := d.handle(buf[:n], from, take, replied)
		if answer != nil {
			_, _ = f.strangers.WriteToUDPAddrPort(answer, from) // A lost reply is repeated.
		}
		if answer != nil && sender != "" { // Replies are rare, so a replayed heartbeat cannot keep the filter changing.
			d.mu.Lock()
			f.observe(sender, from.Addr())
			d.mu.Unlock()
		}
		if !useful {
			if junk++; junk%junkPerRest == 0 {
				time.Sleep(junkRest)
			}
		}
	}
}
