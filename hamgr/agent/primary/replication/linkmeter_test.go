package replication

import (
	"math"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// meteredLink feeds a linkMeter with the counters of a connection.
type meteredLink struct {
	*linkMeter
	now  time.Time
	info unix.TCPInfo
}

// carry lets time pass at a rate in bytes per second. busy and forPeer are shares of that time.
func (l *meteredLink) carry(length time.Duration, rate float64, unsent uint32, busy, forPeer float64) {
	for range length / meterInterval {
		l.now, l.info.Notsent_bytes = l.now.Add(meterInterval), unsent
		l.info.Bytes_acked += uint64(rate * meterInterval.Seconds())
		l.info.Busy_time += uint64(busy * float64(meterInterval.Microseconds()))
		l.info.Rwnd_limited += uint64(forPeer * float64(meterInterval.Microseconds()))
		l.observe(l.now, l.info)
	}
}

func TestOnlyAFullLinkShowsItsRate(t *testing.T) {
	for name, c := range map[string]struct {
		length              time.Duration
		rate, busy, forPeer float64
		unsent              uint32
		want                float64
	}{
		"a full link":             {time.Second, 12e6, 1, 0, 1 << 20, 12e6},
		"a brief backlog":         {minFull / 2, 12e6, 1, 0, 1 << 20, 0},
		"a trickle in flight":     {time.Second, 12e6, 1, 0, 0, 0},
		"bursts within a limit":   {time.Second, 12e6, 0.2, 0, 1 << 20, 0},
		"a backup host that lags": {time.Second, 12e6, 1, 0.5, 1 << 20, 0},
		"an interruption":         {time.Second, 0, 1, 0, 1 << 20, 0},
	} {
		l := meteredLink{linkMeter: newLinkMeter(), now: time.Unix(1e9, 0)}
		l.carry(c.length, c.rate, c.unsent, c.busy, c.forPeer)
		if got, again := l.takeRate(), l.takeRate(); math.Abs(got-c.want) > 1 || again != 0 {
			t.Errorf("%s: got %g and then %g, want %g once", name, got, again, c.want)
		}
	}
}

func TestFlowControlFollowsTheLink(t *testing.T) {
	l := meteredLink{linkMeter: newLinkMeter(), now: time.Unix(1e9, 0)}
	f := flowControl{meter: l.linkMeter}
	for _, rate := range []float64{1e9, 1e6, 12e6} {
		l.carry(15*maxFull, rate, 1<<20, 1, 0)
		if f.carried(0, time.Millisecond); math.Abs(f.plainRate()/rate-1) > 0.1 {
			t.Errorf("got %g bytes per second, want %g", f.plainRate(), rate)
		}
	}
	if got := f.longestBurst(256 << 20); got == 0 || got > 12*time.Millisecond {
		t.Errorf("got busy epochs of %v at 100 Mbit/s, want about 9 ms", got)
	}
	if f.carried(100<<20, time.Second); f.plainRate() != 100<<20 {
		t.Errorf("got %g bytes per second after a quick checkpoint", f.plainRate())
	}
}

func TestAdviceAtTheDelayLimit(t *testing.T) {
	stalled, _ := tcpPair(t)
	fillLink(t, stalled)
	idle, _ := tcpPair(t)
	const open = unix.BPF_TCP_ESTABLISHED
	for name, c := range map[string]struct {
		info unix.TCPInfo
		want string
	}{
		"a peer that does not read":   {sockets.TCPInfo(stalled), "storage and load"},
		"a peer that does not commit": {sockets.TCPInfo(idle), "storage and load"},
		"a dead link":                 {unix.TCPInfo{State: open, Unacked: 1, Last_ack_recv: 3000}, "is down"},
		"no route":                    {unix.TCPInfo{State: open, Notsent_bytes: 1, Last_ack_recv: 3000}, "is down"},
		"a closed connection":         {unix.TCPInfo{}, "is down"},
		"a slow link":                 {unix.TCPInfo{State: open, Unacked: 9, Data_segs_out: 1000}, "too slow or overloaded"},
		"a lossy link":                {unix.TCPInfo{State: open, Unacked: 9, Data_segs_out: 1000, Total_retrans: 20}, "lost 2.0%"},
	} {
		if got := adviceFor(c.info, lossOf(unix.TCPInfo{}, c.info)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
