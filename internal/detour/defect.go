package detour

import (
	"math"
	"sync/atomic"
	"time"
)

// Defect is the reason why the first network is unusable although it is not simply down. Each kind of traffic is
// compared with the second network, so that a peer that is busy, starting or stopping shows no defect.
type Defect string

// The values of Defect. They are part of the API.
const (
	NoTCP        Defect = "tcp"        // connections cannot be opened
	NoLarge      Defect = "mtu"        // full-size packets are lost
	Lossy        Defect = "loss"       // a few percent of all packets are lost, which stalls TCP
	NoHeartbeats Defect = "heartbeats" // the peer's probes arrive, but its heartbeats do not
	Misrouted    Defect = "route"      // the peer's packets arrive through the second network
)

func (p *peer) defect() Defect {
	switch {
	case p.paths[firstPath].strayed:
		return Misrouted
	case p.rule.FirstFailed(), p.rule.Absent():
		return ""
	case p.loss.gaps >= lossyAfter:
		return Lossy
	case p.heartbeats.missing():
		return NoHeartbeats
	case p.size.misses >= checkAttempts:
		return NoLarge
	}
	return p.tcp.defect
}

const (
	// lossyAfter is the number of gaps in the first network's replies, without one in the second's, that make it lossy.
	lossyAfter = 8
	// cleanAfter is the number of consecutive replies after which those gaps are forgotten.
	cleanAfter = 64
)

// lossCount counts gaps rather than lost probes, so that one outage is not mistaken for a bad cable.
type lossCount struct{ gaps, clean int }

// replied takes in a reply on a path. gap is true if the one before it is missing.
func (l *lossCount) replied(path byte, gap bool) {
	switch {
	case path == secondPath && gap:
		l.gaps = min(l.gaps, 1) // This keeps the second network probed in every round.
	case gap:
		l.gaps, l.clean = l.gaps+1, 0
	case path == firstPath:
		if l.clean++; l.clean >= cleanAfter {
			*l = lossCount{}
		}
	}
}

// heartbeatCount counts what has arrived from a peer since the last heartbeat from its first address. Heartbeats have
// their own source port, so a stateful firewall or one link of a bond can drop them and still pass the probes.
type heartbeatCount struct {
	probes atomic.Int64 // on the first network; these show that the socket is being read
	second atomic.Int64 // heartbeats from the second address; these show that the peer is sending
}

// missingAfter is the number of probes and of heartbeats from the second address that must have arrived.
const missingAfter = 4

func (h *heartbeatCount) missing() bool {
	return h != nil && min(h.probes.Load(), h.second.Load()) >= missingAfter
}

// These values find a defect before TCP's third retransmission, which follows 1.4 s after a loss.
const (
	checkInterval = 300 * time.Millisecond
	tcpTimeout    = 200 * time.Millisecond
	checkAttempts = 3
)

// tcpCheck holds the trials of the first network.
type tcpCheck struct {
	trial
	sequence uint64    // of the last probe before the attempt advanced
	failures int       // consecutive failed attempts
	since    time.Time // when the first of them ended
	defect   Defect
}

// tryFirst advances the trials of the first network at the end of a round.
func (p *peer) tryFirst(cfg Config, now time.Time) {
	c := &p.tcp
	if !p.checks || p.rule.Absent() {
		c.abort()
		p.tcp, p.size = tcpCheck{}, sizeCheck{}
		return
	}

	timeout := time.Duration(math.MaxInt64)
	if p.paths[firstPath].sequence > c.sequence+1 { // A later probe has overtaken it, so the path is not merely long.
		timeout = tcpTimeout
	}
	if c.poll(now, timeout) {
		c.record(p.trial.verified, now)
	}

	if p.round.First && p.checkDue(c.failures, now.Sub(c.began)) {
		c.start(cfg, firstPath, p.First, now)
	}
	if c.advanced.Equal(now) {
		c.sequence = p.sequence
	}
}

// checkDue reports whether a check of the first network is due, given its consecutive failures and its last start.
func (p *peer) checkDue(failures int, age time.Duration) bool {
	undecided := failures > 0 && failures < checkAttempts
	return undecided || age >= trialInterval || !p.Idle && age >= checkInterval
}

// record takes in the attempt that has ended. second is the last successful one on the second network.
func (c *tcpCheck) record(second period, now time.Time) {
	if c.passed {
		c.failures, c.defect = 0, ""
		return
	}
	if c.failures++; c.failures == 1 {
		c.since = now
	}
	// The peer must have accepted a connection on the second network between two of the failures.
	if c.failures < checkAttempts || second.began.Before(c.since) || second.ended.After(c.began) {
		return
	}
	c.defect = NoTCP
	if c.sent > 0 {
		c.defect = NoLarge
	}
}
