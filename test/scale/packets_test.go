package scale

import (
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// packets records the recent packets of all networks, so that a failure can be traced to its cause.
type packets struct {
	fd    int
	mu    sync.Mutex // guards the fields below
	last  [1 << 17]packet
	count int
}

// packet is a packet on one link. On a tap, a packet to the guest is recorded after the BPF programs, and a packet from
// the guest before them.
type packet struct {
	at       time.Time
	link     int
	out      bool
	dst, src [6]byte
	proto    uint8
	flags    uint8 // TCP's flags
	ends     [2]netip.AddrPort
	length   int
}

// listen starts to record packets. The recording lasts as long as the process's network namespace.
func listen() (*packets, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC,
		int(binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})))
	if err != nil {
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	// A busy machine may read late.
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20); err != nil {
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	p := &packets{fd: fd}
	go p.read()
	return p, nil
}

func (p *packets) read() {
	for b := make([]byte, 128); ; {
		n, from, err := unix.Recvfrom(p.fd, b, unix.MSG_TRUNC)
		if err == unix.EINTR || err == unix.ENETDOWN {
			continue
		}
		if err != nil {
			return
		}
		if one, ok := parse(b[:min(n, len(b))]); ok {
			link := from.(*unix.SockaddrLinklayer)
			one.at, one.link, one.out, one.length = time.Now(), link.Ifindex, link.Pkttype == unix.PACKET_OUTGOING, n
			p.mu.Lock()
			p.last[p.count%len(p.last)] = one
			p.count++
			p.mu.Unlock()
		}
	}
}

// catchUp waits until all pending packets have been read.
func (p *packets) catchUp() {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if n, err := unix.IoctlGetInt(p.fd, unix.SIOCINQ); n == 0 || err != nil {
			return
		}
	}
}

// parse reads the header fields that identify a packet's flow.
func parse(b []byte) (one packet, ok bool) {
	if len(b) < 14+20+14 {
		return one, false
	}
	copy(one.dst[:], b)
	copy(one.src[:], b[6:])
	l4, from, to := b[14+20:], b[14+12:14+16], b[14+16:14+20]
	switch binary.BigEndian.Uint16(b[12:]) {
	case unix.ETH_P_IP:
		one.proto = b[14+9]
	case unix.ETH_P_IPV6:
		if one.proto = b[14+6]; len(b) < 14+40+14 {
			return one, false
		}
		l4, from, to = b[14+40:], b[14+8:14+24], b[14+24:14+40]
	}
	switch one.proto {
	case unix.IPPROTO_TCP:
		one.flags = l4[13]
	case unix.IPPROTO_UDP:
	default:
		return one, false
	}
	for i, a := range [][]byte{from, to} {
		addr, _ := netip.AddrFromSlice(a)
		one.ends[i] = netip.AddrPortFrom(addr, binary.BigEndian.Uint16(l4[2*i:]))
	}
	return one, true
}

// of lists the last packets from or to a client's port.
func (p *packets) of(port uint16, began time.Time) (list []string) {
	const most = 400
	p.catchUp()
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := max(0, p.count-len(p.last)); i < p.count; i++ {
		one := p.last[i%len(p.last)]
		if one.ends[0].Port() != port && one.ends[1].Port() != port {
			continue
		}
		way := "from"
		if one.out {
			way = "to"
		}
		link, _ := net.InterfaceByIndex(one.link)
		if link == nil {
			link = &net.Interface{Name: fmt.Sprint("link ", one.link)}
		}
		list = append(list, fmt.Sprintf("%8.3f %4s %-12s %x > %x, protocol %d, %s > %s, flags %02x, %d bytes",
			one.at.Sub(began).Seconds(), way, link.Name, one.src, one.dst, one.proto, one.ends[0], one.ends[1],
			one.flags, one.length))
	}
	return list[max(0, len(list)-most):]
}

// ended lists the TCP connections to or through a guest that were closed in the last minute. Its backup host has copies
// of the packets that the guest has received. Even on a busy machine, it has received the guest's flows within that
// time.
func (p *packets) ended(g *guest) (list [][2]netip.AddrPort) {
	const lately, fin, syn, rst = time.Minute, 1, 2, 4
	p.catchUp()
	p.mu.Lock()
	defer p.mu.Unlock()
	all := map[[2]netip.AddrPort]bool{}
	for i := max(0, p.count-len(p.last)); i < p.count; i++ {
		one := p.last[i%len(p.last)]
		if one.proto != unix.IPPROTO_TCP || time.Since(one.at) > lately || string(one.dst[:]) != string(g.mac(0)) &&
			string(one.dst[:]) != string(g.mac(1)) {
			continue
		}
		if one.flags&syn != 0 {
			delete(all, one.ends)
			delete(all, [2]netip.AddrPort{one.ends[1], one.ends[0]})
		} else if one.flags&(fin|rst) != 0 {
			all[one.ends] = true
		}
	}
	return slices.Collect(maps.Keys(all))
}
