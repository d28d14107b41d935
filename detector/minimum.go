package detector

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
)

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
