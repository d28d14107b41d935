package annex

import (
	"fmt"
	"net"
	"time"

	"golang.org/x/net/ipv4"
)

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
		between, err = net.DialTimeout("tcp", address(backups, echoPort), patience)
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
