package sim

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// degradations are the faults that impair a host without stopping it.
var degradations = []FaultKind{Firewall, LinksDown, SlowLink, LossyLink, ReplicaStall, OutOfMemory}

// degradation counts the active faults of each kind on a host.
type degradation struct{ firewall, slow, lossy, stalled int }

const (
	linkLoss = 50 // per thousand
	// A checkpoint of 64 KiB to 8 MiB takes this long at 4 Mbit/s.
	fastestSlowCheckpoint, slowestSlowCheckpoint = 130 * time.Millisecond, 17 * time.Second
)

// degrade starts a fault if by is 1, and ends it if by is -1.
func (w *World) degrade(a *active, k FaultKind, by int) {
	switch h := w.hosts[a.target]; k {
	case Firewall:
		h.degraded.firewall += by
	case SlowLink:
		h.degraded.slow += by
	case LossyLink:
		h.degraded.lossy += by
	case ReplicaStall:
		h.degraded.stalled += by
	case LinksDown:
		h.dark += by
		w.cut(a, CutOff, by)
	}
}

// firewalled reports whether a firewall drops new flows between two hosts.
func (w *World) firewalled(a, b int) bool {
	return w.hosts[a].degraded.firewall+w.hosts[b].degraded.firewall > 0
}

// lostOnLink draws whether a lossy link drops a packet between two hosts.
func (w *World) lostOnLink(a, b int) bool {
	return w.hosts[a].degraded.lossy+w.hosts[b].degraded.lossy > 0 && w.chance(linkLoss)
}

// linkDelay returns the time that a slow or lossy link adds to the delivery of a frame.
func (s *stream) linkDelay(f *frame) (delay time.Duration) {
	primary, backup := s.ends[0].host, s.ends[1].host
	for primary.w.lostOnLink(primary.id, backup.id) {
		delay += retransmit
	}
	if f.kind == whole && primary.degraded.slow > 0 {
		delay += primary.w.between(fastestSlowCheckpoint, slowestSlowCheckpoint)
	}
	return delay
}

// awaitDisk delays a restore that needs the stalled disk. Only a guest that has to boot does.
func (b *backup) awaitDisk(o core.Protection) {
	h := b.a.p.host
	for h.degraded.stalled > 0 && (o.Mode == core.ModeRestart && !o.FormerPaused || h.w.mutant == RestoreSyncsDisk) {
		b.restores.pause(shortest, 2*shortest)
	}
}

// outOfMemory kills a standby, and reports whether the host had one.
func (h *host) outOfMemory() bool {
	if h.proc == nil || h.still > 0 {
		return false
	}
	standby := slices.IndexFunc(h.proc.agent.backups[:], func(b *backup) bool { return b != nil && !b.settled })
	guest := slices.IndexFunc(h.copies[:], func(c *copy) bool { return c != nil })
	switch {
	case standby < 0:
		return false
	case guest >= 0 && h.w.mutant == GuestKilledFirst:
		h.copies[guest].die()
		h.w.checkDoom()
	default:
		h.proc.agent.backups[standby].discard()
	}
	return true
}
