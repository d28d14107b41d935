package annex

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/net/ipv4"
)

// vmWindow is the number of packets in flight to a VM. Its replies wait for a checkpoint, so saturating it takes more
// packets than saturating a process.
const vmWindow = 4 * batchSize

// VM is the client of a guest that runs the command guestfunctions.
type VM struct {
	Addr     net.IP
	InClient func(func() error) error // runs a function in the client's network
	flows
}

// Latency returns the round-trip times of packets that each start a flow.
func (v *VM) Latency(f Function, packets int) (took []time.Duration, err error) {
	c, err := dial(v.InClient, v.Addr, portOf(f, None))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for range packets {
		trip, err := roundTrip(c, v.newFlow())
		if err != nil {
			return nil, err
		}
		took = append(took, trip)
		time.Sleep(time.Millisecond)
	}
	return took, nil
}

// Rate returns the replies per second under full load, measured by the wall clock.
func (v *VM) Rate(f Function, d time.Duration) (float64, error) {
	c, err := dial(v.InClient, v.Addr, portOf(f, None))
	if err != nil {
		return 0, err
	}
	defer c.Close()
	batch, in, out := ipv4.NewPacketConn(c), messages(), messages()
	packets, underWay, begin := 0, 0, time.Now()
	for loading := true; loading || underWay > 0; loading = time.Since(begin) < d {
		for ; loading && underWay <= vmWindow-batchSize; underWay += batchSize {
			if err := v.send(batch, out); err != nil {
				return 0, err
			}
		}
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		n, err := batch.ReadBatch(in, 0)
		if errors.Is(err, os.ErrDeadlineExceeded) { // A full queue has dropped the rest. The wait still counts.
			n, underWay = 0, 0
		} else if err != nil {
			return 0, err
		}
		packets, underWay = packets+n, underWay-n
	}
	return float64(packets) / time.Since(begin).Seconds(), nil
}
