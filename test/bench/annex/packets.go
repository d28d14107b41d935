package annex

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/hamgr/vnf"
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

// packetOf is the template for all packets. It begins after the Ethernet header.
var packetOf = bridge.IPFrame(clientMAC, clientMAC, false, 17, make([]byte, packetSize-28), 0, false)[bridge.VnetHeader+14:]

// write makes b a packet of a flow.
func write(b []byte, flow uint32) {
	copy(b, packetOf)
	nat.Packet(b).SetEnd(nat.Source, nat.Endpoint{Addr: [4]byte{10, byte(flow >> 16), byte(flow >> 8), byte(flow)}, Port: 5000})
}

// flows generates a client's packets.
type flows struct {
	begun uint32 // how many flows newFlow has started
	sent  uint32 // how many packets send has sent
}

// newFlow returns the first packet of a flow, which changes the state of each function.
func (f *flows) newFlow() []byte {
	b := make([]byte, packetSize)
	write(b, 1<<20+f.begun)
	f.begun++
	return b
}

// send sends one packet of an active flow in each of the messages.
func (f *flows) send(c *ipv4.PacketConn, out []ipv4.Message) error {
	for _, m := range out {
		write(m.Buffers[0], f.sent/flowLength%speedFlows+rand.Uint32N(activeFlows))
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

// roundTrip sends a packet, and overwrites it with the reply.
func roundTrip(c net.Conn, packet []byte) (time.Duration, error) {
	sent := time.Now()
	_ = c.SetDeadline(sent.Add(patience))
	if _, err := c.Write(packet); err != nil {
		return 0, err
	}
	_, err := io.ReadFull(c, packet)
	return time.Since(sent), err
}

// Latency sends the first packet of a new flow each millisecond, and returns the round-trip times. Each packet changes
// the function's state. echo contains the round-trip times between the two hosts' processes in the same period.
func (p *Pair) Latency(f Function, by Protection, packets int) (took, echo []time.Duration, err error) {
	c, err := p.dial(f, by)
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	var between net.Conn
	if err := p.hosts[1].Do(func() (err error) {
		between, err = net.DialTimeout("tcp", at(backups, echoes), patience)
		return err
	}); err != nil {
		return nil, nil, err
	}
	defer between.Close()
	for begin, i := time.Now(), 0; i < packets; i++ {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * time.Millisecond)))
		b := p.newFlow()
		there, err := roundTrip(c, b)
		if err != nil {
			return nil, nil, fmt.Errorf("after %d packets: %w", i, err)
		}
		time.Sleep(100 * time.Microsecond) // Both measurements must find the other host's process asleep.
		back, err := roundTrip(between, b)
		if err != nil {
			return nil, nil, err
		}
		took, echo = append(took, there), append(echo, back)
	}
	return took, echo, nil
}

// Speed saturates a function for some time, and returns its host's CPU time per packet. The clients send and receive
// many packets with each system call, so they need less CPU time than the function.
func (p *Pair) Speed(f Function, by Protection, d time.Duration) (each time.Duration, err error) {
	c, err := p.dial(f, by)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	batch, out, in := ipv4.NewPacketConn(c), messages(), messages()
	receive := func() (int, error) {
		_ = c.SetReadDeadline(time.Now().Add(patience))
		return batch.ReadBatch(in, 0)
	}
	if err := p.send(batch, out); err != nil {
		return 0, err
	}
	before, err := p.hosts[1].processorTime()
	if err != nil {
		return 0, err
	}
	packets := 0
	for begin := time.Now(); time.Since(begin) < d; {
		n, err := receive()
		if err != nil {
			return 0, fmt.Errorf("after %d packets: %w", packets, err)
		}
		packets += n
		if err := p.send(batch, out[:n]); err != nil {
			return 0, err
		}
	}
	after, err := p.hosts[1].processorTime()
	for left := batchSize; left > 0 && err == nil; { // Pending packets must not count towards the next function's time.
		var n int
		n, err = receive()
		left -= n
	}
	return (after - before) / time.Duration(max(packets, 1)), err
}

func messages() []ipv4.Message {
	list := make([]ipv4.Message, batchSize)
	for i := range list {
		list[i].Buffers = [][]byte{make([]byte, packetSize)}
	}
	return list
}

// processorTime returns the CPU time that the host's process has used.
func (h *host) processorTime() (time.Duration, error) {
	var now unix.Timespec
	err := unix.ClockGettime(int32(^h.process.Process.Pid<<3|2), &now) // clock_getcpuclockid computes the same ID.
	return time.Duration(now.Nano()), os.NewSyscallError("clock_gettime", err)
}

// await returns when a side reports an event.
func await(reports chan vnf.Report, e vnf.Event) error {
	for limit := time.After(patience); ; {
		select {
		case r := <-reports:
			if r.Event == e || r.Err != nil {
				return r.Err
			}
		case <-limit:
			return errors.New("nobody reports: " + string(e))
		}
	}
}
