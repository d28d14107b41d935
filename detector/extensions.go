package detector

import (
	"encoding/binary"
	"math"
	"time"
)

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
