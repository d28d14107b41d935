package tickle

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// A port has two sockets that are read now and then. The kernel drops what does not fit meanwhile, so a busy guest costs no more than
// a quiet one. One gets the beginnings and ends of connections. The other gets a sample of all segments, for the connections that
// were open before.
const (
	eventsRoom  = 512 << 10 // bytes
	samplesRoom = 32 << 10
	readsMost   = 2048 // of each socket at a time
)

// Port watches what a guest sends at one tap device.
type Port struct {
	sockets []int
	bridge  int // its index; 0: the tap is in none
}

// Open begins to watch a tap. Tickles leave through its bridge, which may be "".
func Open(tap, bridge string) (_ *Port, err error) {
	p := &Port{}
	defer func() {
		if err != nil {
			p.Close()
			err = fmt.Errorf("tickle: %s: %w", tap, err)
		}
	}()
	if link, err := rtnl.Interface(bridge); err == nil {
		p.bridge = link.Index
	}
	link, err := rtnl.Interface(tap)
	if err != nil {
		return nil, err
	}
	if err := p.listen(link.Index, ack, samplesRoom); err != nil { // it is read first, so the end of a connection has the last word
		return nil, err
	}
	return p, p.listen(link.Index, syn|fin|rst, eventsRoom)
}

func (p *Port) listen(device int, flags uint32, room int) error {
	program, err := bpf.Assemble(filter(flags))
	if err != nil {
		return err
	}
	var code []unix.SockFilter
	for _, i := range program {
		code = append(code, unix.SockFilter{Code: i.Op, Jt: i.Jt, Jf: i.Jf, K: i.K})
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	p.sockets = append(p.sockets, fd)
	return errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1), // what goes to the guest
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, room),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: networkOrder(unix.ETH_P_ALL), Ifindex: device}),
	)
}

func networkOrder(n uint16) uint16 { return binary.NativeEndian.Uint16(be.AppendUint16(nil, n)) }

// Read passes on the segments since the last call, and does not wait. After an error the tap is gone or down.
func (p *Port) Read(take func(Segment)) error {
	frame := make([]byte, snapped)
	for _, fd := range p.sockets {
		for range readsMost {
			n, err := unix.Read(fd, frame)
			if errors.Is(err, unix.EAGAIN) {
				break
			}
			if err != nil {
				return fmt.Errorf("tickle: %w", err)
			}
			if s, ok := parse(frame[:n]); ok {
				take(s)
			}
		}
	}
	return nil
}

// Tickle sends the tickle ACK of a connection.
func (p *Port) Tickle(c apiv1.Connection) error {
	frame, err := Frame(c)
	if err != nil || p.bridge == 0 {
		return err
	}
	return unix.Sendto(p.sockets[1], frame, 0, &unix.SockaddrLinklayer{Protocol: networkOrder(be.Uint16(frame[etherType:])), Ifindex: p.bridge})
}

// Close ends the port.
func (p *Port) Close() {
	for _, fd := range p.sockets {
		_ = unix.Close(fd)
	}
	p.sockets = nil
}
