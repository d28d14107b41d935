package detour

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// sizeCheck tests whether the first network still carries the largest packet that it has carried before. Trials cannot
// show that. If the peer lowers its MTU, they negotiate smaller segments, but established connections do not. And after
// a detour with a smaller MTU, Linux also applies that MTU to the first network for ten minutes.
type sizeCheck struct {
	proven   int    // the largest probe that was answered
	pending  int    // the size of the probe that awaits its reply, or 0
	sequence uint64 // of that probe
	sent     time.Time
	misses   int
}

// probeSize sends a padded probe if one is due. It precedes the round's ordinary probe.
func (d *Detour) probeSize(p *peer, now time.Time) {
	c := &p.size
	if c.pending > 0 && p.paths[firstPath].sequence > c.sequence { // A later probe has overtaken it.
		if c.pending == c.proven {
			c.misses++
		}
		c.pending = 0
	}
	size := max(c.proven, p.tcp.datagram)
	if c.pending > 0 || size < messageLength || !p.checkDue(c.misses, now.Sub(c.sent)) {
		return
	}
	c.pending, c.sequence, c.sent = size, p.sequence, now
	b := make([]byte, size)
	copy(b, message{firstPath, flagPadded, p.sequence}.marshal(d.cfg.Key))
	if err := unix.Sendto(d.sockets[firstPath], b, 0, sockaddr(p.First, d.cfg.Port)); errors.Is(err, unix.EMSGSIZE) {
		*c = sizeCheck{sent: now} // This host has lowered its own MTU, to which its connections adapt.
	}
}

func (c *sizeCheck) replied(sequence uint64) {
	if c.pending > 0 && sequence == c.sequence {
		c.proven, c.pending, c.misses = c.pending, 0, 0
	}
}
