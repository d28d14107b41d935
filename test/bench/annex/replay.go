package annex

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf"
)

// PerSecond is the packet rate of the function whose log is replayed.
const PerSecond = 100_000

// Intervals lists the published times between two checkpoints.
var Intervals = []time.Duration{
	20 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 200 * time.Millisecond,
}

// ReplayTime measures how long a backup takes to replay the log of each of the Intervals. In package vnf, backups are
// always up to date, so a failover has nothing to replay. This measurement therefore holds the log back for one
// interval, and then delivers all of it.
func ReplayTime(f Function) (took []time.Duration, err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	backup := vnf.New(f.handler(), vnf.Config{Mode: vnf.Replay, Listener: ln})
	defer backup.Close()

	state := f.handler()
	reports := make(chan vnf.Report, 10)
	log := &gate{}
	out := &counter{reached: make(chan bool, 1)}
	master := vnf.New(state, vnf.Config{Mode: vnf.Replay, Out: out, Report: func(r vnf.Report) { reports <- r },
		Dial: func(ctx context.Context, network, addr string) (c net.Conn, err error) {
			log.Conn, err = new(net.Dialer).DialContext(ctx, network, addr)
			return log, err
		}})
	defer master.Close()
	if err := errors.Join(backup.Obey(vnf.Order{Generation: 1, Role: vnf.Backup}),
		master.Obey(vnf.Order{Generation: 1, Role: vnf.Master, Backup: ln.Addr().String()})); err != nil {
		return nil, err
	}
	if err := errors.Join(await(reports, vnf.Copied), configure(master, state)); err != nil {
		return nil, err
	}

	b := make([]byte, packetSize)
	var sent uint32
	handle := func(packets int) {
		out.expect(packets)
		for range packets {
			fillPacket(b, sent/flowLength+sent%activeFlows)
			sent++
			master.Handle(b)
		}
	}
	replay := func(packets int) (time.Duration, error) {
		log.shut()
		handle(packets)
		begin := time.Now()
		if err := log.open(); err != nil {
			return 0, err
		}
		select {
		case <-out.reached:
			return time.Since(begin), nil
		case <-time.After(patience):
			return 0, errors.New("the backup does not acknowledge the log")
		}
	}

	if _, err := replay(PerSecond / 10); err != nil { // This round creates most of the flows.
		return nil, err
	}
	for _, kept := range Intervals {
		t, err := replay(int(kept.Seconds() * PerSecond))
		if err != nil {
			return nil, fmt.Errorf("the log of %v: %w", kept, err)
		}
		took = append(took, t)
	}
	return took, nil
}

// counter signals when the expected number of packets has been sent.
type counter struct {
	left    atomic.Int64
	reached chan bool
}

func (c *counter) expect(packets int) { c.left.Store(int64(packets)) }

func (c *counter) Write(b []byte) (int, error) {
	if c.left.Add(-1) == 0 {
		c.reached <- true
	}
	return len(b), nil
}
