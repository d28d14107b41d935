package transport

import (
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// Linux's default congestion control, CUBIC, mistakes each lost packet for congestion. That matters only over a distance:
// it fills a twentieth of a gigabit link with 10 ms and 0.1% loss. BBR ignores losses and fills that link, but it crowds
// other traffic out of a short queue. A sender cannot tell random losses from those of such a queue, so losses play no
// part in the choice. It is made once for each connection, from a setting and the shortest round trip.

const (
	// distantRoundTrip is the shortest round trip of a distant peer, and takes 400 km of fibre. Below it, CUBIC still
	// carries 100 Mbit/s at 0.1% loss.
	distantRoundTrip = 4 * time.Millisecond
	// BBR's window is twice what the link carries in its shortest round trip of the last ten seconds. It starves
	// once the round trip exceeds starvingFactor times the shortest by starvingDelay, and can resume below half of that.
	starvingFactor, starvingDelay = 3, 10 * time.Millisecond
	// smallWindow is the number of packets up to which CUBIC's window starves in the same way. A loss of 0.02% keeps it there.
	smallWindow = 100
	// slowStartInterval is how often a distant connection without BBR may reopen such a window.
	slowStartInterval = 500 * time.Millisecond
)

// lossTolerantControl is a congestion control that ignores losses. Tests replace it.
var lossTolerantControl = "bbr"

// congestion is the state of a connection whose congestion control was hamgr's choice. It is safe for concurrent use.
type congestion struct {
	mu       sync.Mutex
	replaced string        // the host's congestion control; empty if hamgr leaves the connection alone
	near     bool          // the connection has the host's congestion control for good
	least    time.Duration // the shortest round trip that justifies BBR
	yielded  time.Duration // the round trip at which it last began a slow start; 0 unless the round trip has grown
	reopened time.Time     // when it last did so because of a small window
}

func (e *Endpoint) chooseControl(w *wide) {
	w.congestion.choose(w.Conn, e.CongestionControl, sockets.ShortestRoundTrip(w.Conn))
}

// choose decides on the congestion control of a new connection. A kernel without the module tcp_bbr keeps its own, and
// so does a route with "congctl lock".
func (c *congestion) choose(conn net.Conn, setting string, shortest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := sockets.CongestionControl(conn)
	switch {
	case setting == ControlHost || own == lossTolerantControl:
		return
	case setting == ControlBBR:
	case own != "cubic": // That is the operator's choice.
		return
	case shortest < distantRoundTrip:
		c.replaced, c.near = own, true
		return
	default:
		c.least = distantRoundTrip
	}
	if sockets.SetCongestionControl(conn, lossTolerantControl) == nil {
		c.replaced = own
	}
}

// FollowRoundTrip keeps BBR from starving a connection whose round trip has grown, as it does in a full queue. It gives
// the connection the host's congestion control for that time, and reports whether it has done so. Call it regularly if
// the connection cannot wait for the ten seconds in which BBR would adapt. A near connection whose losses have left it a
// small window only repeats its slow start, because CUBIC would need minutes.
func FollowRoundTrip(conn net.Conn, shortest, current time.Duration) (yielded bool) {
	c, ok := conn.(Conn)
	if !ok {
		return false
	}
	w, ok := c.NetConn().(*wide)
	return ok && w.congestion.follow(w.Conn, shortest, current)
}

// follow ignores errors, because the connection has had both congestion controls, and so is closed if it refuses one.
func (c *congestion) follow(conn net.Conn, shortest, current time.Duration) (yielded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	starving := starvingFactor*shortest + starvingDelay
	switch {
	case c.replaced == "":
	case !c.near && shortest < c.least: // The handshake has waited in a queue, and the peer is near.
		restore(conn, c.replaced)
		c.near, c.yielded = true, 0
	case current > max(starving, c.yielded*3/2): // CUBIC ends its slow start when the round trip grows, even at 16 packets.
		if !c.near || c.yielded > 0 || isStunted(sockets.TCPInfo(conn)) {
			restore(conn, c.replaced)
			c.yielded = current
		}
	case c.yielded > 0 && current < starving/2:
		if !c.near {
			_ = sockets.SetCongestionControl(conn, lossTolerantControl)
		}
		c.yielded = 0
	case c.yielded > 0 && c.mayReopen(sockets.TCPInfo(conn), time.Now()):
		restore(conn, c.replaced)
	}
	return c.yielded > 0
}

// mayReopen reports whether a connection that has given up BBR should repeat its slow start now. That keeps it tolerant of
// lasting losses, which would leave CUBIC 1 MB/s at 60 ms and 0.1%. The caller holds c.mu.
func (c *congestion) mayReopen(info unix.TCPInfo, now time.Time) bool {
	if c.near || !isStunted(info) || now.Sub(c.reopened) < slowStartInterval {
		return false
	}
	c.reopened = now
	return true
}

// isStunted reports whether losses have left a connection with a small window.
func isStunted(info unix.TCPInfo) bool {
	return info.Total_retrans > 0 && max(info.Snd_cwnd, info.Snd_ssthresh) <= smallWindow
}

// restore replaces BBR, and lets the connection begin with slow start. It would otherwise inherit BBR's small threshold,
// and need minutes to open its window. A BBR that has just been set has reset that threshold (bbr_init in Linux).
func restore(conn net.Conn, own string) {
	for _, name := range []string{own, lossTolerantControl, own} {
		_ = sockets.SetCongestionControl(conn, name)
	}
}
