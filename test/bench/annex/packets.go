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
	batchSize  = 128 // packets under way at most: more could overflow the buffer of a socket
	patience   = 10 * time.Second

	// Speed has 10,000 flows at a time, each with a hundred packets. After some time old ones come again: a NAT has no more than 64,512 ports.
	activeFlows = 10_000
	flowLength  = 100
	speedFlows  = 30_000
)

// packetOf begins as one that has come by Ethernet does behind its frame's header.
var packetOf = bridge.IPFrame(clientMAC, clientMAC, false, 17, make([]byte, packetSize-28), 0, false)[bridge.VnetHeader+14:]

// write makes b a packet of a flow.
func write(b []byte, flow uint32) {
	copy(b, packetOf)
	nat.Packet(b).SetEnd(nat.Source, nat.Endpoint{Addr: [4]byte{10, byte(flow >> 16), byte(flow >> 8), byte(flow)}, Port: 5000})
}

// flows makes a client's packets.
type flows struct {
	begun uint32 // flows of newFlow so far
	sent  uint32 // packets of send so far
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

// roundTrip overwrites the packet with its answer.
func roundTrip(c net.Conn, packet []byte) (time.Duration, error) {
	sent := time.Now()
	_ = c.SetDeadline(sent.Add(patience))
	if _, err := c.Write(packet); err != nil {
		return 0, err
	}
	_, err := io.ReadFull(c, packet)
	return time.Since(sent), err
}

// Latency sends a packet of a new flow each millisecond, which changes the function's state, and returns the round trips. echo has those of a packet from
// one host's process to the other's and back meanwhile.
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
		time.Sleep(100 * time.Microsecond) // both find the other host's process asleep
		back, err := roundTrip(between, b)
		if err != nil {
			return nil, nil, err
		}
		took, echo = append(took, there), append(echo, back)
	}
	return took, echo, nil
}

// Speed has a function handle as many packets as it can for some time, and returns the processor time that each took of its host. Clients send and take
// many packets with each system call, so they need less of the processor than the function does.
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
	for left := batchSize; left > 0 && err == nil; { // the next function's time should not be theirs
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

// processorTime is what the host's process has had.
func (h *host) processorTime() (time.Duration, error) {
	var now unix.Timespec
	err := unix.ClockGettime(int32(^h.process.Process.Pid<<3|2), &now) // as clock_getcpuclockid makes it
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
