package replication

import (
	"context"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// meterInterval is how often a link is sampled, until it has been almost idle for meterLinger.
	meterInterval, meterLinger = 50 * time.Millisecond, 2 * time.Second
	// linkBacklog is the number of unsent bytes from which a link counts as full.
	linkBacklog = 64 << 10
	// A link's rate is measured over at least minFull in which it was full, and over about maxFull at most.
	minFull, maxFull = 200 * time.Millisecond, 2 * time.Second
	// The socket takes no more unsent data than the link carries in unsentTime, because each commit waits behind it.
	unsentTime = 100 * time.Millisecond
	// A link's loss is measured over the same time as its rate, but over about lossPackets at most.
	lossPackets = 50_000
)

// linkMeter measures the link to the backup host with the kernel's counters, which tell a slow link from a slow host.
// A link is full while data waits for it, although the backup host would accept more. Only then does its throughput
// show its rate. The meter is safe for concurrent use.
type linkMeter struct {
	wakeUp chan struct{}

	mu      sync.Mutex
	at      time.Time // of the last sample
	last    unix.TCPInfo
	fullFor time.Duration // in total
	recent  time.Duration // the part of that which counts for the rate
	bytes   float64       // what the link has carried in that time
	fresh   bool          // takeRate has not returned the present rate
	burst   float64       // see noteDelivery; 0 if the link has been full since

	sent, lost float64       // recent packets
	yielded    bool          // see transport.FollowRoundTrip
	yieldedAt  time.Duration // fullFor when that last became true
}

func newLinkMeter() *linkMeter { return &linkMeter{wakeUp: make(chan struct{}, 1)} }

// wake makes the meter sample an idle link often, because much data may follow.
func (m *linkMeter) wake() { wait.Notify(m.wakeUp) }

// run samples a connection until ctx ends.
func (m *linkMeter) run(ctx context.Context, conn net.Conn) {
	read := func() unix.TCPInfo {
		info := sockets.TCPInfo(conn)
		m.noteYield(transport.FollowRoundTrip(conn, microseconds(info.Min_rtt), microseconds(info.Rtt)))
		return info
	}
	m.sample(ctx, read, func(bytes int) { limitUnsent(conn, bytes) })
}

func microseconds(n uint32) time.Duration { return time.Duration(n) * time.Microsecond }

// sample is run for any source of counters. limit receives the most unsent bytes that the socket should take.
func (m *linkMeter) sample(ctx context.Context, read func() unix.TCPInfo, limit func(bytes int)) {
	for active, acked := time.Now(), uint64(0); wait.Tick(ctx, meterInterval) == nil; {
		now, info := time.Now(), read()
		if rate := m.observe(now, info); rate > 0 {
			limit(max(int(rate*unsentTime.Seconds()), 4*linkBacklog))
		}
		if info.Bytes_acked-acked+uint64(info.Notsent_bytes) >= linkBacklog {
			active = now
		}
		if acked = info.Bytes_acked; now.Sub(active) > meterLinger {
			select {
			case <-m.wakeUp:
				active = time.Now()
			case <-ctx.Done():
			}
		}
	}
}

func limitUnsent(conn net.Conn, bytes int) {
	_ = sockets.ControlConn(conn, func(fd int) error { // It fails only for a connection that is closed.
		return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
}

// observe takes a sample. It returns the link's rate in bytes per second if the sample has measured that, or else 0.
func (m *linkMeter) observe(now time.Time, info unix.TCPInfo) (rate float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before, took := m.last, now.Sub(m.at)
	m.at, m.last = now, info
	m.countPackets(before, info)
	busy := time.Duration(info.Busy_time-before.Busy_time) * time.Microsecond
	forPeer := time.Duration(info.Rwnd_limited-before.Rwnd_limited) * time.Microsecond
	if min(before.Notsent_bytes, info.Notsent_bytes) < linkBacklog || busy-forPeer < took*9/10 {
		return 0
	}
	m.fullFor, m.burst = m.fullFor+took, 0
	if info.Bytes_acked == before.Bytes_acked { // An interruption says nothing about the rate.
		return 0
	}

	if m.recent > maxFull {
		m.recent, m.bytes, m.sent, m.lost = m.recent/2, m.bytes/2, m.sent/2, m.lost/2
	}
	m.recent, m.bytes = m.recent+took, m.bytes+float64(info.Bytes_acked-before.Bytes_acked)
	if m.recent < minFull {
		return 0
	}
	m.fresh = true
	return m.bytes / m.recent.Seconds()
}

// countPackets adds the packets between two samples. The caller holds m.mu.
func (m *linkMeter) countPackets(before, after unix.TCPInfo) {
	if m.sent > lossPackets {
		m.sent, m.lost = m.sent/2, m.lost/2
	}
	m.sent += float64(after.Data_segs_out - before.Data_segs_out)
	m.lost += float64(after.Total_retrans - before.Total_retrans)
}

// loss returns the share of the recent packets that were lost.
func (m *linkMeter) loss() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lost / max(m.sent, 1)
}

// noteYield records whether the connection has begun a new slow start, without BBR, because its round trip has grown. Its
// earlier rate says nothing about that time.
func (m *linkMeter) noteYield(yielded bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if yielded && !m.yielded {
		m.yieldedAt, m.recent, m.bytes, m.fresh = m.fullFor, 0, 0, false
	}
	m.yielded = yielded
}

// ceiling predicts the rate of a lossy connection whose round trip has grown, in bytes per second. The first large
// checkpoint would measure it too late. The result is 0 for any other connection, and once the rate has been measured.
func (m *linkMeter) ceiling() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.yielded || m.lost == 0 || m.fullFor-m.yieldedAt >= maxFull {
		return 0
	}
	// This is the window of a TCP that backs off after each loss (Mathis and others, "The Macroscopic Behavior of the TCP
	// Congestion Avoidance Algorithm", 1997).
	packets := math.Sqrt(1.5 * m.sent / m.lost)
	return packets * float64(m.last.Snd_mss) / microseconds(m.last.Rtt).Seconds()
}

// takeRate returns the link's rate in bytes per second if it has been measured since the last call, or else 0.
func (m *linkMeter) takeRate() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.fresh {
		return 0
	}
	m.fresh = false
	return m.bytes / m.recent.Seconds()
}

// lastRate returns the link's rate in bytes per second, which is infinite until it has been measured.
func (m *linkMeter) lastRate() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.recent < minFull {
		return math.Inf(1)
	}
	return m.bytes / m.recent.Seconds()
}

// noteDelivery records how fast the kernel has seen data arrive while the link was not full.
func (m *linkMeter) noteDelivery(info unix.TCPInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if info.Notsent_bytes < linkBacklog {
		m.burst = float64(info.Delivery_rate)
	}
}

// deliveryRate returns the result of noteDelivery in bytes per second.
func (m *linkMeter) deliveryRate() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.burst
}

// timeFull returns for how long the link has been full in total.
func (m *linkMeter) timeFull() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fullFor
}

// adviceFor says where to look if a connection in this state has brought no reply for seconds. loss is the share of its
// recent packets that were lost.
func adviceFor(info unix.TCPInfo, loss float64) string {
	const silentMS = 1000
	switch {
	case info.State == unix.BPF_TCP_ESTABLISHED && info.Unacked == 0 && (info.Notsent_bytes == 0 || info.Snd_wnd < info.Snd_mss):
		return "the network has delivered the data, so check that host's storage and load"
	case info.State != unix.BPF_TCP_ESTABLISHED || info.Last_ack_recv >= silentMS:
		return "check whether that host or the network is down or overloaded"
	}
	if loss >= notableLoss {
		return fmt.Sprintf("the link to that host is too slow, and has lost %.1f%% of the packets", 100*loss)
	}
	return "the link to that host is too slow or overloaded"
}

// lossOf returns the share of the packets that were lost between two samples.
func lossOf(before, after unix.TCPInfo) float64 {
	repeated := float64(after.Total_retrans - before.Total_retrans)
	return repeated / max(float64(after.Data_segs_out-before.Data_segs_out), 1)
}
