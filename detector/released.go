package detector

import (
	"slices"

	"github.com/hamgr/hamgr/detector/lease"
)

// releasedReport is the list in a peer's newest heartbeat.
type releasedReport struct {
	releasedList
	incarnation, sequence uint64
}

// sendSecondLocked sends heartbeat b to a peer on the second path, and reports whether one was refused.
func (d *Detector) sendSecondLocked(peer string, b []byte, released []string) (refused bool) {
	second := d.seconds[peer]
	if len(released) > 0 {
		b = appendReleased(appendEcho(b, lease.Echo{}), released)
		if second == nil && d.second != nil {
			second = d.lastSeconds[peer]
		}
	}
	return second != nil && second.send(seal(b, d.cfg.Key), localIP(d.second))
}

// noteReleasedLocked keeps the list of a heartbeat, unless a newer heartbeat has arrived before.
func (d *Detector) noteReleasedLocked(p packet) {
	last, known := d.released[p.Sender]
	switch {
	case !known && !p.released.all && len(p.released.hashes) == 0:
	case p.Incarnation == last.incarnation && p.Sequence <= last.sequence:
	case p.Incarnation < last.incarnation && d.table.Echo(p.Sender).Incarnation != p.Incarnation:
	default:
		d.released[p.Sender] = releasedReport{p.released, p.Incarnation, p.Sequence}
	}
}

// Released reports whether the newest heartbeat of peer said that it runs the guest outside the cluster's control. The
// answer does not expire when the peer falls silent, because its disks keep the writes.
func (d *Detector) Released(peer, uuid string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	report := d.released[peer]
	return report.all || slices.Contains(report.hashes, guestHash(uuid))
}
