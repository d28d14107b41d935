package detector

import "encoding/binary"

// HugePages is the number of huge pages of each size that a node can give to replicas.
//
// Heartbeats on the first path carry it after the list of released guests, as two 32-bit numbers. An empty list is
// then written as a count of zero. Older versions ignore it.
type HugePages struct{ Size2M, Size1G uint64 }

const hugePagesLength = 8

// appendHugePages appends this node's huge pages to a heartbeat that ends with appendReleased, if they fit. A node
// without huge pages writes zeros if its minimum timeout has to follow.
func (d *Detector) appendHugePages(b []byte, released []string) []byte {
	if d.cfg.HugePagesFree == nil && d.cfg.MinTimeout == 0 || len(b)+1+hugePagesLength > maxPacket-sealLength {
		return b
	}
	if len(released) == 0 {
		b = append(b, 0)
	}
	var free HugePages
	if d.cfg.HugePagesFree != nil {
		free = d.cfg.HugePagesFree()
	}
	b = binary.BigEndian.AppendUint32(b, uint32(free.Size2M))
	return binary.BigEndian.AppendUint32(b, uint32(free.Size1G))
}

func (d *Detector) noteHugePages(p packet) {
	if p.hugePages != nil {
		d.hugePages.Store(p.Sender, *p.hugePages)
	}
}

// HugePagesFree returns what a node, which may be this one, has last reported.
func (d *Detector) HugePagesFree(node string) (free HugePages, known bool) {
	if node == d.cfg.Self && d.cfg.HugePagesFree != nil {
		return d.cfg.HugePagesFree(), true
	}
	last, _ := d.hugePages.Load(node)
	free, known = last.(HugePages)
	return free, known
}
