package wire

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// Page is one page record. Data is nil for a fill.
type Page struct {
	Block  int
	Offset uint64
	Data   []byte
	Value  byte // of every byte, when Data is nil
}

// ParsePages walks the records of a PAGES payload.
func ParsePages(p []byte, yield func(Page) error) error {
	for len(p) > 0 {
		if len(p) < recordSize {
			return fmt.Errorf("%w: truncated page record", ErrCorrupt)
		}
		g := Page{Block: int(binary.BigEndian.Uint16(p)), Offset: binary.BigEndian.Uint64(p[8:]), Value: p[3]}
		kind := p[2]
		p = p[recordSize:]
		if kind == 0 {
			if len(p) < PageSize {
				return fmt.Errorf("%w: truncated page", ErrCorrupt)
			}
			g.Data, p = p[:PageSize:PageSize], p[PageSize:]
		} else if kind != 1 {
			return fmt.Errorf("%w: page kind %d", ErrCorrupt, kind)
		}
		if g.Offset%PageSize != 0 {
			return fmt.Errorf("%w: page offset %#x", ErrCorrupt, g.Offset)
		}
		if err := yield(g); err != nil {
			return err
		}
	}
	return nil
}

// slabSize is a PAGES frame's at most: small, since a frame of a checkpoint is on its way
// to the backup while the next one fills.
const slabSize = 64 << 10

// Pages collects page records in slabs that are laid out as PAGES frames.
type Pages struct {
	slabs [][]byte          // each begins with room for a frame header
	used  int               // slabs[:used] hold records
	gone  int               // slabs[:gone] were given away
	full  func(slab []byte) // may be nil; is given each slab that has no more room
	count int
	zero  int
}

// Count is the number of records; Zero that of the all-zero pages among them.
func (p *Pages) Count() int { return p.count }

// Zero is the number of records of zero-filled pages.
func (p *Pages) Zero() int { return p.zero }

// Bytes is the size before delta encoding and compression.
func (p *Pages) Bytes() int { return totalSize(p.slabs[:p.used]) }

// Reset forgets the records and keeps memory for about as many again.
func (p *Pages) Reset() {
	if p.used < len(p.slabs)/4 && len(p.slabs) > 128 {
		p.slabs = slices.Clone(p.slabs[:len(p.slabs)/2]) // The old array would keep the other slabs alive.
	}
	p.used, p.gone, p.count, p.zero = 0, 0, 0, 0
}

// Add appends a page; data is copied.
func (p *Pages) Add(block int, offset uint64, data []byte) {
	s := p.slab(recordSize + PageSize)
	*s = append(appendRecord(*s, block, 0, 0, offset), data...)
	p.count++
}

// AddFill appends a page whose bytes all have one value.
func (p *Pages) AddFill(block int, offset uint64, value byte) {
	s := p.slab(recordSize)
	*s = appendRecord(*s, block, 1, value, offset)
	p.count++
	if value == 0 {
		p.zero++
	}
}

func appendRecord(s []byte, block int, kind, value byte, offset uint64) []byte {
	s = binary.BigEndian.AppendUint16(s, uint16(block))
	s = append(s, kind, value, 0, 0, 0, 0)
	return binary.BigEndian.AppendUint64(s, offset)
}

// slab returns the slab with room for n more bytes.
func (p *Pages) slab(n int) *[]byte {
	if p.used > 0 {
		if s := &p.slabs[p.used-1]; len(*s)+n <= cap(*s) {
			return s
		}
		if p.full != nil {
			p.full(p.slabs[p.used-1])
			p.gone = p.used
		}
	}
	if p.used == len(p.slabs) {
		p.slabs = append(p.slabs, make([]byte, 0, slabSize))
	}
	p.slabs[p.used] = p.slabs[p.used][:headerSize]
	p.used++
	return &p.slabs[p.used-1]
}

// rest returns the slabs that were not given away.
func (p *Pages) rest() [][]byte { return p.slabs[p.gone:p.used] }

// Checkpoint is one epoch's pages and device state, built while the guest stands still.
type Checkpoint struct {
	Pages
	// DiskWrites is how many records Sender.Disk was given for the epoch, of all disks.
	DiskWrites uint64

	epoch uint64
	state []byte
	sent  int // bytes of the frame that said what is new in state
	saved int // bytes that delta encoding and compression have saved

	ending time.Time // see Ending
}

// NewCheckpoint makes an empty one; Reset readies it for an epoch.
func NewCheckpoint() *Checkpoint { return &Checkpoint{} }

// Reset begins a new epoch, reusing the memory of the last.
func (c *Checkpoint) Reset(epoch uint64) {
	c.Pages.Reset()
	c.epoch, c.state, c.sent, c.saved, c.DiskWrites = epoch, nil, 0, 0, 0
}

// Bytes is what a checkpoint that was shipped took on the wire, but for the disks.
func (c *Checkpoint) Bytes() int {
	const begin, end = headerSize + 8, headerSize + 24
	return begin + c.Pages.Bytes() - c.saved + c.sent + end
}

// Ending returns a time shortly before Ship or End last sent the end of the checkpoint. The acknowledgement was sent
// after that time, however late it is read.
func (c *Checkpoint) Ending() time.Time { return c.ending }

// SetDeviceState adds the device state, which is not copied.
func (c *Checkpoint) SetDeviceState(s []byte) { c.state = s }

// DeviceState returns what SetDeviceState was given.
func (c *Checkpoint) DeviceState() []byte { return c.state }
