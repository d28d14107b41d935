package detector

import (
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/hamgr/hamgr/detector/lease"
)

// A node that runs guests outside the cluster's control lists them in its heartbeats, so that the managers do not fail
// them over. This matters when only the second path works. The list follows the echo, which is zero on the second path:
//
//	0       number of guests, or allGuests
//	1-      FNV-1a (32 bits) of each guest's UUID
//
// Older versions ignore it.
const allGuests = 255

// releasedList is the parsed list. The zero value lists no guest.
type releasedList struct {
	all    bool // the guests did not fit into the heartbeat
	hashes []uint32
}

// releasedReport is the list in a peer's newest heartbeat.
type releasedReport struct {
	releasedList
	incarnation, sequence uint64
}

func guestHash(uuid string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(uuid))
	return h.Sum32()
}

// appendReleased appends the list to a heartbeat that ends with its echo. There is always room for the count.
func appendReleased(b []byte, uuids []string) []byte {
	switch {
	case len(uuids) == 0:
		return b
	case len(uuids) >= allGuests || len(b)+1+4*len(uuids) > maxPacket-sealLength:
		return append(b, allGuests)
	}
	b = append(b, byte(len(uuids)))
	for _, uuid := range uuids {
		b = binary.BigEndian.AppendUint32(b, guestHash(uuid))
	}
	return b
}

// parseReleased reads the list from what follows the names of a heartbeat.
func parseReleased(b []byte) (list releasedList) {
	if len(b) <= echoLength {
		return list
	}
	count, b := int(b[echoLength]), b[echoLength+1:]
	if count == allGuests {
		return releasedList{all: true}
	}
	for i := range min(count, len(b)/4) {
		list.hashes = append(list.hashes, binary.BigEndian.Uint32(b[4*i:]))
	}
	return list
}

// sendSecondLocked sends heartbeat b to a peer on the second path.
func (d *Detector) sendSecondLocked(peer string, b []byte, released []string) {
	second := d.seconds[peer]
	if len(released) > 0 {
		b = appendReleased(appendEcho(b, lease.Echo{}), released)
		if second == nil && d.second != nil {
			second = d.lastSeconds[peer]
		}
	}
	if second != nil {
		second.send(seal(b, d.cfg.Key), localIP(d.second))
	}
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
