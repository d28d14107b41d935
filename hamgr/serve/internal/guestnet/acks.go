package guestnet

import (
	"encoding/binary"
	"fmt"
	"net"
	"strings"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	// maxWatchedMACs keeps the filter's jumps within their range.
	maxWatchedMACs = 250
	// headerBytes covers the Ethernet, IP and TCP headers.
	headerBytes = 160
)

// ackWatcher implements clients.
type ackWatcher struct {
	uplinks []*packet.Conn
	acks    map[[2]gopacket.Flow]uint32 // the last one of each connection
}

// watchAcks watches the frames that arrive for some MAC addresses. uplinks is a hostnet.Uplink.Device.
func watchAcks(uplinks string, macs []net.HardwareAddr) (clients, error) {
	macs = macs[:min(len(macs), maxWatchedMACs)]
	program := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.PACKET_OUTGOING, SkipTrue: uint8(len(macs) + 1)},
		bpf.LoadAbsolute{Off: 2, Size: 4}, // the end of the destination address
	}
	for i, mac := range macs {
		program = append(program,
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(mac[2:]), SkipTrue: uint8(len(macs) - i)})
	}
	filter, err := bpf.Assemble(append(program, bpf.RetConstant{Val: 0}, bpf.RetConstant{Val: headerBytes}))
	if err != nil {
		return nil, fmt.Errorf("assemble the filter for clients: %w", err)
	}

	a := &ackWatcher{acks: map[[2]gopacket.Flow]uint32{}}
	for name := range strings.SplitSeq(uplinks, " and ") {
		if err := a.listen(name, filter); err != nil {
			a.close()
			return nil, fmt.Errorf("listen on %s: %w", name, err)
		}
	}
	return a, nil
}

func (a *ackWatcher) listen(name string, filter []bpf.RawInstruction) error {
	device, err := rtnl.Interface(name)
	if err != nil {
		return err
	}
	conn, err := packet.Listen(device, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: filter})
	if err != nil {
		return err
	}
	a.uplinks = append(a.uplinks, conn)
	return nil
}

func (a *ackWatcher) served() (advanced bool) {
	if len(a.acks) > maxBacklog {
		clear(a.acks)
	}
	for _, conn := range a.uplinks {
		// An uplink that cannot be read is down, and serves nobody.
		_ = readWaiting(conn, headerBytes, func(frame []byte) { advanced = a.advances(frame) || advanced })
	}
	return advanced
}

// advances reports whether a frame acknowledges more than the previous one of its connection.
func (a *ackWatcher) advances(frame []byte) bool {
	p := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Lazy)
	tcp, isTCP := p.TransportLayer().(*layers.TCP)
	if !isTCP || !tcp.ACK || tcp.SYN || p.NetworkLayer() == nil {
		return false
	}

	connection := [2]gopacket.Flow{p.NetworkLayer().NetworkFlow(), tcp.TransportFlow()}
	last, known := a.acks[connection]
	a.acks[connection] = tcp.Ack
	return known && int32(tcp.Ack-last) > 0
}

func (a *ackWatcher) close() {
	for _, conn := range a.uplinks {
		conn.Close()
	}
}
