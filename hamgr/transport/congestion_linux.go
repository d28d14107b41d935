package transport

import (
	"net"
	"sync"
	"time"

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
)

// lossTolerantControl is a congestion control that ignores losses. Tests replace it.
var lossTolerantControl = "bbr"

// congestion is the state of a connection for which hamgr has chosen BBR. It is safe for concurrent use.
type congestion struct {
	mu       sync.Mutex
	replaced string        // the host's congestion control; empty if the connection has that for good
	least    time.Duration // the shortest round trip that justifies BBR
	yielded  time.Duration // the round trip at which it last got the host's congestion control; 0 while it has BBR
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
	case own == "cubic" && shortest >= distantRoundTrip: // Any other is the operator's choice.
		c.least = distantRoundTrip
	default:
		return
	}
	if sockets.SetCongestionControl(conn, lossTolerantControl) == nil {
		c.replaced = own
	}
}

// FollowRoundTrip keeps BBR from starving a connection whose round trip has grown, as it does in a full queue. It gives
// the connection the host's congestion control for that time, and reports whether it has done so. Call it regularly if
// the connection cannot wait for the ten seconds in which BBR would adapt.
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
	case shortest < c.least: // The handshake has waited in a queue, and the peer is near.
		restore(conn, c.replaced)
		c.replaced, c.yielded = "", 0
	case current > max(starving, c.yielded*3/2): // CUBIC ends its slow start when the round trip grows, even at 16 packets.
		restore(conn, c.replaced)
		c.yielded = current
	case c.yielded > 0 && current < starving/2:
		_ = sockets.SetCongestionControl(conn, lossTolerantControl)
		c.yielded = 0
	}
	return c.yielded > 0
}

// restore replaces BBR, and lets the connection begin with slow start. It would otherwise inherit BBR's small threshold,
// and need minutes to open its window. A BBR that has just been set has reset that threshold (bbr_init in Linux).
func restore(conn net.Conn, own string) {
	for _, name := range []string{own, lossTolerantControl, own} {
		_ = sockets.SetCongestionControl(conn, name)
	}
}
