package tickle

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/internal/claims"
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
	tap    *net.Interface
	bridge string

	sender *sender // exists only while connections are being tickled
	busy   bool    // the sender was used since the last Read
	sent   bool    // the sockets may capture tickle ACKs
}

// sender sends frames in the guest's name.
type sender struct {
	*claims.Port
	taken map[netip.Addr]bool // whether a peer has an address; it has no entry before the peers were asked
}

// Open starts watching a tap. Tickle ACKs enter at that tap, as if the guest had sent them. If bridge is empty, none
// are sent. If it names the tap itself, that device is no bridge port, and they are sent out of it.
func Open(tap, bridge string) (*Port, error) {
	link, err := rtnl.Interface(tap)
	if err != nil {
		return nil, fmt.Errorf("tickle: look up %s: %w", tap, err)
	}
	p := &Port{tap: link, bridge: bridge}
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
	if !p.busy {
		p.closeSender()
	}
	p.busy = false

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
			if s, ok := parse(frame[:n]); ok && (!p.sent || !isTickle(s, frame[:n])) {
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

// Tickle sends the tickle ACK for a connection.
func (p *Port) Tickle(c apiv1.Connection) error {
	frame, err := Frame(c)
	if err != nil || p.bridge == "" {
		return err
	}
	if p.bridge == p.tap.Name {
		_, err = p.events.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]})
		return err
	}
	if err := p.openSender(c.MAC); err != nil {
		return err
	}
	p.sent = true
	_, err = p.sender.Write(frame)
	return err
}

// TickleUnlessTaken is like Tickle, but does not send from an address that a peer has taken over. The first call for
// an address only asks the peers.
func (p *Port) TickleUnlessTaken(c apiv1.Connection) error {
	if err := p.openSender(c.MAC); err != nil {
		return err
	}
	for _, claim := range p.sender.Read() {
		if _, asked := p.sender.taken[claim.IP]; asked && claim.VLAN == 0 {
			p.sender.taken[claim.IP] = !claim.ByGuest
		}
	}

	address := c.Guest.Addr()
	switch taken, asked := p.sender.taken[address]; {
	case !asked:
		p.sender.taken[address] = false
		return p.sender.AskPeers(claims.Address{IP: address})
	case taken:
		return nil
	}
	return p.Tickle(c)
}

func (p *Port) openSender(card string) error {
	p.busy = true
	if p.sender != nil {
		return nil
	}
	port, err := claims.Open(p.tap.Name, card)
	if err == nil {
		p.sender = &sender{Port: port, taken: map[netip.Addr]bool{}}
	}
	return err
}

func (p *Port) closeSender() {
	if p.sender != nil {
		p.sender.Close()
	}
	p.sender = nil
}

// Close closes the port's sockets.
func (p *Port) Close() {
	p.closeSender()
	p.samples.Close()
	p.events.Close()
}
