package guestnet

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// A probe is a unicast Ethernet frame of the minimum size. It has the receiver's and sender's tokens, and its kind.
const (
	etherType = 0x88b6 // IEEE 802's second local experimental type
	frameSize = 60

	sourceOffset, typeOffset, receiverOffset, senderOffset, kindOffset = 6, 12, 14, 18, 22
)

// probeKind says what the receiver does with a probe.
type probeKind byte

const (
	counted     probeKind = iota // it is counted for its sender
	echoRequest                  // it is answered with an echoReply
	echoReply
)

// wire sends and counts the probes of one network. It is not safe for concurrent use.
type wire interface {
	address() apiv1.ProbeAddress
	send(to apiv1.ProbeAddress, kind probeKind)
	// echoes answers the waiting echo requests, and returns the number of echo replies from a sender so far.
	echoes(from apiv1.ProbeAddress) uint64
	// received counts all probes of a sender that have reached the kernel, so a slow process loses none.
	received(from apiv1.ProbeAddress) (uint64, error)
	close()
}

// socket implements wire. Its random token tells it apart from the sockets of other VLANs and of earlier processes.
type socket struct {
	conn   *packet.Conn
	mac    net.HardwareAddr
	index  int
	tag    int
	token  uint32
	counts map[source]uint64
}

// source identifies the probes of one kind from the socket with a token.
type source struct {
	token uint32
	kind  probeKind
}

func openSocket(at hostnet.Access) (wire, error) {
	mac, err := net.ParseMAC(at.MAC)
	if err != nil {
		return nil, fmt.Errorf("parse the address of device %d: %w", at.Index, err)
	}
	s := &socket{mac: mac, index: at.Index, tag: at.Tag, token: rand.Uint32(), counts: map[source]uint64{}}

	filter, err := bpf.Assemble([]bpf.Instruction{ // The kernel has already removed any VLAN tag.
		bpf.LoadAbsolute{Off: typeOffset, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: etherType, SkipTrue: 3},
		bpf.LoadAbsolute{Off: receiverOffset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: s.token, SkipTrue: 1},
		bpf.RetConstant{Val: frameSize},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return nil, fmt.Errorf("assemble the filter for probes: %w", err)
	}

	protocol := etherType
	if at.Port {
		protocol = unix.ETH_P_ALL
	}
	s.conn, err = packet.Listen(&net.Interface{Index: at.Index}, packet.Raw, protocol, &packet.Config{Filter: filter})
	if err != nil {
		return nil, fmt.Errorf("listen on device %d: %w", at.Index, err)
	}
	return s, nil
}

func (s *socket) address() apiv1.ProbeAddress {
	return apiv1.ProbeAddress{MAC: s.mac.String(), Token: s.token}
}

// send never waits. A frame that the device does not accept is lost, as a guest's frame would be.
func (s *socket) send(to apiv1.ProbeAddress, kind probeKind) {
	mac, err := net.ParseMAC(to.MAC)
	if err != nil || len(mac) != len(s.mac) {
		return
	}

	frame := slices.Concat[[]byte](mac, s.mac)
	if s.tag != 0 {
		frame = binary.BigEndian.AppendUint16(frame, unix.ETH_P_8021Q)
		frame = binary.BigEndian.AppendUint16(frame, uint16(s.tag))
	}
	frame = binary.BigEndian.AppendUint16(frame, etherType)
	frame = binary.BigEndian.AppendUint32(frame, to.Token)
	frame = binary.BigEndian.AppendUint32(frame, s.token)
	frame = append(frame, byte(kind))
	frame = append(frame, make([]byte, frameSize-len(frame))...)

	device := &unix.SockaddrLinklayer{Ifindex: s.index, Protocol: binary.NativeEndian.Uint16(frame[typeOffset:])}
	_ = control(s.conn, func(fd int) error { return unix.Sendto(fd, frame, unix.MSG_DONTWAIT, device) })
}

func (s *socket) received(from apiv1.ProbeAddress) (uint64, error) {
	if err := s.drain(); err != nil {
		return 0, fmt.Errorf("receive probes: %w", err)
	}
	return s.counts[source{from.Token, counted}], nil
}

func (s *socket) echoes(from apiv1.ProbeAddress) uint64 {
	_ = s.drain() // A missing echo only starts a closer examination.
	return s.counts[source{from.Token, echoReply}]
}

// drain handles the frames that are waiting in the kernel.
func (s *socket) drain() error {
	if len(s.counts) > maxBacklog {
		clear(s.counts)
	}
	return readWaiting(s.conn, frameSize, func(frame []byte) {
		switch from := (source{binary.BigEndian.Uint32(frame[senderOffset:]), probeKind(frame[kindOffset])}); from.kind {
		case counted, echoReply:
			s.counts[from]++
		case echoRequest:
			mac := net.HardwareAddr(frame[sourceOffset:typeOffset])
			s.send(apiv1.ProbeAddress{MAC: mac.String(), Token: from.token}, echoReply)
		}
	})
}

func (s *socket) close() { s.conn.Close() }
