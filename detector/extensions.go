package detector

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
)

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

// A node that has a minimum timeout announces it, because it is the other nodes that have to honour it. Heartbeats on
// the first path carry it after the huge pages, as a 32-bit number of milliseconds. Older versions ignore it.
const minimumLength = 4

// minimum returns the silence that the administrator wants to be tolerated, or 0 if the timeout may adapt freely.
func (c Config) minimum() time.Duration {
	if c.MinTimeout == 0 && c.Floor == 0 && c.Timeout > DefaultTimeout {
		return c.Timeout
	}
	return c.MinTimeout
}

// floor returns the lower limit of the adaptive timeout.
func (c Config) floor() time.Duration {
	return cmp.Or(c.Floor, max(4*cmp.Or(c.Interval, DefaultInterval), lease.LeastSilence))
}

// ShortestTimeout returns the shortest silence after which a node with this configuration can be suspected.
func (c Config) ShortestTimeout() time.Duration {
	return max(c.minimum(), min(c.floor(), cmp.Or(c.Timeout, DefaultTimeout)))
}

// appendExtensions appends the optional fields to a heartbeat that ends with its echo, as far as they fit.
func (d *Detector) appendExtensions(b []byte, released []string) []byte {
	list := appendReleased(b, released)
	b = d.appendHugePages(list, released)
	if d.cfg.MinTimeout <= 0 || len(b) == len(list) || len(b)+minimumLength > maxPacket-sealLength {
		return b
	}
	roundedUp := (d.cfg.MinTimeout + time.Millisecond - 1).Milliseconds()
	return binary.BigEndian.AppendUint32(b, uint32(min(roundedUp, math.MaxUint32)))
}

// parseExtensions reads what follows the names of a heartbeat. Missing fields keep their zero value.
func (p *packet) parseExtensions(b []byte) {
	p.echo, p.released = parseEcho(b), parseReleased(b)
	b = b[min(len(b), echoLength+1+4*len(p.released.hashes)):]
	if len(b) >= hugePagesLength {
		p.hugePages = &HugePages{uint64(binary.BigEndian.Uint32(b)), uint64(binary.BigEndian.Uint32(b[4:]))}
	}
	if len(b) >= hugePagesLength+minimumLength {
		p.Minimum = time.Duration(binary.BigEndian.Uint32(b[hugePagesLength:])) * time.Millisecond
	}
}
