package tickle

import (
	"cmp"
	"errors"
	"fmt"
	"net"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// The sockets are read periodically. The kernel drops what does not fit into their receive buffers in between, which
// limits the cost of watching a busy guest.
const (
	eventBuffer  = 512 << 10 // bytes
	sampleBuffer = 32 << 10  // bytes
	maxReads     = 2048      // per socket and call of Read
)

// Port watches the TCP segments that a guest sends on one tap device, and sends tickle ACKs on its behalf.
type Port struct {
	// samples captures some of all segments, to discover connections that were opened before the port.
	samples *packet.Conn
	// events captures the segments that open or close a connection.
	events *packet.Conn
	// bridge is the interface index of the tap's bridge, or zero if it has none.
	bridge int
}

// Open starts watching a tap. Tickle ACKs are sent through its bridge. If bridge is empty, none are sent.
func Open(tap, bridge string) (*Port, error) {
	link, err := rtnl.Interface(tap)
	if err != nil {
		return nil, fmt.Errorf("tickle: look up %s: %w", tap, err)
	}
	p := &Port{}
	if master, err := rtnl.Interface(bridge); err == nil {
		p.bridge = master.Index
	}
	if p.samples, err = listen(link, ack, sampleBuffer); err != nil {
		return nil, fmt.Errorf("tickle: listen on %s: %w", tap, err)
	}
	if p.events, err = listen(link, syn|fin|rst, eventBuffer); err != nil {
		p.samples.Close()
		return nil, fmt.Errorf("tickle: listen on %s: %w", tap, err)
	}
	return p, nil
}

// listen opens a socket that captures the guest's segments with any of the given TCP flags.
func listen(tap *net.Interface, flags uint32, bufferSize int) (*packet.Conn, error) {
	// The socket drops everything until its options are set. Otherwise it could capture a segment that is sent to the
	// guest, which a tap counts as outgoing.
	dropAll := []bpf.RawInstruction{{Op: unix.BPF_RET | unix.BPF_K}}
	conn, err := packet.Listen(tap, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: dropAll})
	if err != nil {
		return nil, err
	}

	program, err := bpf.Assemble(Filter(flags))
	err = errors.Join(err, withFD(conn, func(fd int) error {
		return errors.Join(
			unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferSize),
		)
	}))

	if err == nil {
		err = conn.SetBPF(program)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// withFD calls f with the socket's non-blocking descriptor. The methods of packet.Conn would wait instead.
func withFD(conn *packet.Conn, f func(fd int) error) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return cmp.Or(controlErr, err)
}

// Read calls handle for each segment that was captured since the previous call. It does not block. An error means that
// the tap is gone or down.
func (p *Port) Read(handle func(Segment)) error {
	frame := make([]byte, snapLength)
	drain := func(fd int) error {
		for range maxReads {
			n, err := unix.Read(fd, frame)
			if errors.Is(err, unix.EAGAIN) {
				break
			}
			if err != nil {
				return fmt.Errorf("tickle: read captured segments: %w", err)
			}
			if s, ok := parse(frame[:n]); ok {
				handle(s)
			}
		}
		return nil
	}
	// Samples come first, so that an older sample cannot undo the close of its connection.
	// The events are read even if the samples cannot be.
	samplesErr := withFD(p.samples, drain)
	eventsErr := withFD(p.events, drain)
	return cmp.Or(samplesErr, eventsErr)
}

// Tickle sends the tickle ACK for a connection. It does not block.
func (p *Port) Tickle(c apiv1.Connection) error {
	frame, err := Frame(c)
	if err != nil || p.bridge == 0 {
		return err
	}
	return withFD(p.events, func(fd int) error {
		return unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: p.bridge})
	})
}

// Close closes the port's sockets.
func (p *Port) Close() {
	p.samples.Close()
	p.events.Close()
}
