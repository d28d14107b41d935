package annex

import (
	"math/rand/v2"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/test/bridge"
)

const (
	packetSize = 64
	batchSize  = 128 // the most packets in flight; more could overflow a socket's buffer
	patience   = 10 * time.Second

	// Speed uses 10,000 flows at a time, with 100 packets each. Flows are eventually reused, because a NAT has only
	// 64,512 ports.
	activeFlows = 10_000
	flowLength  = 100
	speedFlows  = 30_000
)

// packetTemplate is the template for all packets. It begins after the Ethernet header.
var packetTemplate = bridge.IPFrame(
	clientMAC, clientMAC, false, unix.IPPROTO_UDP, make([]byte, packetSize-ipAndUDPHeaders), 0, false,
)[bridge.VnetHeader+ethernetHeader:]

// fillPacket makes b a packet of a flow.
func fillPacket(b []byte, flow uint32) {
	copy(b, packetTemplate)
	client := [4]byte{10, byte(flow >> 16), byte(flow >> 8), byte(flow)}
	nat.Packet(b).SetEnd(nat.Source, nat.Endpoint{Addr: client, Port: 5000})
}

// flows generates a client's packets.
type flows struct {
	begun uint32 // how many flows newFlow has started
	sent  uint32 // how many packets send has sent
}

// newFlow returns the first packet of a flow, which changes the state of each function.
func (f *flows) newFlow() []byte {
	b := make([]byte, packetSize)
	fillPacket(b, 1<<20+f.begun)
	f.begun++
	return b
}

// send sends one packet of an active flow in each of the messages.
func (f *flows) send(c *ipv4.PacketConn, out []ipv4.Message) error {
	for _, m := range out {
		fillPacket(m.Buffers[0], f.sent/flowLength%speedFlows+rand.Uint32N(activeFlows))
		f.sent++
	}
	for len(out) > 0 {
		sent, err := c.WriteBatch(out, 0)
		if err != nil {
			return err
		}
		out = out[sent:]
	}
	return nil
}

func messages() []ipv4.Message {
	list := make([]ipv4.Message, batchSize)
	for i := range list {
		list[i].Buffers = [][]byte{make([]byte, packetSize)}
	}
	return list
}
