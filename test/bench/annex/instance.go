package annex

import (
	"bytes"
	"encoding/binary"
	"net"
	"os"
	"sync"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/test/bridge"
)

func mac(instance byte) net.HardwareAddr { return net.HardwareAddr{0x52, 0x54, 0, 0, 0, instance} }

// instance is a network function that keeps state for each flow. A goroutine on a real tap replaces the guest, because
// an emulated guest could not carry this traffic.
type instance struct {
	number byte
	tap    string
	card   *os.File

	mu    sync.Mutex // guards the fields below
	flows map[uint32]bool
	wrong int // packets without their flow's state
}

// announce makes the switch learn the instance's port, as a guest's first ARP message would.
func (i *instance) announce() error {
	f := append(make([]byte, bridge.VnetHeader), 255, 255, 255, 255, 255, 255)
	f = append(append(f, mac(i.number)...), 8, 6)
	_, err := i.card.Write(append(f, make([]byte, 46)...))
	return err
}

// serve replies to packets until the tap is closed.
func (i *instance) serve() {
	for b := make([]byte, 4096); ; {
		n, err := i.card.Read(b)
		if err != nil {
			return
		}
		f := b[bridge.VnetHeader:n]
		if len(f) != atData+payload || !bytes.Equal(f[:6], mac(i.number)) {
			continue
		}
		data := f[atData:]
		i.track(binary.BigEndian.Uint32(data), data[atFlags])
		if data[atFlags]&wantsAnswer == 0 {
			continue
		}
		if !bytes.Equal(f[6:12], clientMAC) {
			data[atFlags] |= detoured
		}
		copy(f, clientMAC)
		copy(f[6:], mac(i.number))
		p := nat.Packet(f[ethernetHeader:])
		from, to := p.End(nat.Source), p.End(nat.Destination)
		p.SetEnd(nat.Source, to)
		p.SetEnd(nat.Destination, from)
		_, _ = i.card.Write(b[:n])
	}
}

func (i *instance) track(flow uint32, flags byte) {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case flags&first > 0:
		i.flows[flow] = true
	case !i.flows[flow]:
		i.wrong++
	case flags&last > 0:
		delete(i.flows, flow)
	}
}

func (i *instance) load() (flows, wrong int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.flows), i.wrong
}
