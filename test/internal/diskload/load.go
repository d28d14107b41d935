package diskload

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/bits"
	"sync"
	"time"
)

// These have counterparts in guest.c.
const (
	sectorSize  = 512
	pageSize    = 4096
	buffersSize = 16 << 20
	maxDepth    = 64
	tick        = 128 * time.Nanosecond
)

// Op is the kind of a load's requests.
type Op int

// The kinds of requests.
const (
	Write Op = iota
	Read
	Discard
	WriteZeroes
)

// virtioTypes has the type of virtio-blk's request for each Op.
var virtioTypes = map[Op]uint32{Write: 1, Read: 0, Discard: 11, WriteZeroes: 13}

// Load is a series of requests of one kind and size. It divides a range of a disk into blocks, and covers each of them
// once before it starts again. All sizes are in bytes, and multiples of 512. Only Span is required.
type Load struct {
	Op   Op
	Disk int // the index in Guest.Disks

	Offset     int64 // of the first block; the blocks are misaligned if this is not a multiple of 4096
	Span       int64 // the length of the range
	Size       int64 // of each block; 4096 by default
	Stride     int64 // from the start of one block to the next; Size by default
	Sequential bool  // the blocks are not shuffled

	Depth int  // the number of requests in flight, up to 64; 1 by default
	Flush bool // each request counts as complete only after a flush that follows it
	Rate  int  // the most requests in a second, which the guest's pauses do not count towards; 0 is unlimited
	// RoundTrip makes the guest start each request only when the client asks for it, and reply when it is complete.
	RoundTrip bool

	// A load ends after Requests or Duration, if they are set, or with Run.Stop.
	Requests int
	Duration time.Duration

	// PingEvery is how often the client asks for the load's progress; 50 ms by default. A short interval lets Check
	// cover the very last writes before a failure.
	PingEvery time.Duration
}

// withDefaults completes and validates a load.
func (l Load) withDefaults() (Load, error) {
	l.Size, l.Depth, l.PingEvery = cmp.Or(l.Size, pageSize), cmp.Or(l.Depth, 1), cmp.Or(l.PingEvery, 50*time.Millisecond)
	l.Stride = cmp.Or(l.Stride, l.Size)
	switch {
	case min(l.Offset, l.Size) < 0 || (l.Offset|l.Size|l.Stride)%sectorSize != 0:
		return l, errors.New("a load's offset, size and stride must be multiples of 512, and not negative")
	case l.Stride < l.Size || l.Span < l.Stride || l.Span/l.Stride > math.MaxInt32:
		return l, errors.New("a load's span must hold between 1 and 2^31 blocks, which must not overlap")
	case l.Depth < 1 || l.Depth > maxDepth || l.RoundTrip && l.Depth > 1:
		return l, fmt.Errorf("a load's depth must be between 1 and %d, and 1 for round trips", maxDepth)
	case (l.Op == Write || l.Op == Read) && int64(l.Depth)*l.bufferSize() > buffersSize:
		return l, errors.New("a load may have at most 16 MiB of data in flight")
	}
	return l, nil
}

func (l Load) blocks() uint32    { return uint32(l.Span / l.Stride) }
func (l Load) bufferSize() int64 { return (l.Size + pageSize - 1) / pageSize * pageSize }

// Result is what the client has heard of a load.
type Result struct {
	Load Load // with its defaults filled in

	Completed int // the number of requests, including those that have failed
	Errors    int
	Confirmed int // the requests with lower numbers than this have all succeeded

	Took      time.Duration // from the start until the client has heard of the last request
	GuestTook time.Duration // the same by the guest's clock, which stops while the guest is paused

	// Replies has the response time of each round trip, or else of each ping.
	Replies []time.Duration
	// Silence is the longest time in which the client has heard nothing.
	Silence time.Duration

	id        uint32
	latencies [latencyClasses]uint32
}

// PerSecond returns the rate of the requests, as the client has seen it.
func (r Result) PerSecond() float64 { return float64(r.Completed) / r.Took.Seconds() }

// Latency returns a quantile of the time that the requests took by the guest's clock, such as the median for 0.5. It is
// zero if the load has not ended normally.
func (r Result) Latency(quantile float64) time.Duration {
	left := quantile * float64(r.Completed)
	for class, n := range r.latencies {
		if n > 0 && left <= float64(n) {
			eighths := float64(class%8) + left/float64(n)
			return time.Duration(math.Ldexp(1+eighths/8, class/8) * float64(tick))
		}
		left -= float64(n)
	}
	return 0
}

// Check verifies that a raw image contains every confirmed write, or write of zeroes. Each sector may instead hold a
// later request of the same load. Nothing may write to the image meanwhile, and no later load may have covered the same
// blocks. Reads and discards leave nothing to check.
//
// A guest that survives a failover continues its load, and overwrites the evidence in its next pass. Give such a load
// more blocks than requests.
func (r Result) Check(image io.ReaderAt) error {
	l := r.Load
	if l.Op != Write && l.Op != WriteZeroes {
		return nil
	}
	data := make([]byte, l.Size)
	for number := max(0, r.Confirmed-int(l.blocks())); number < r.Confirmed; number++ {
		offset := r.offsetOf(uint32(number))
		if _, err := image.ReadAt(data, offset); err != nil {
			return fmt.Errorf("read the block of request %d: %w", number, err)
		}
		for at := int64(0); at < l.Size; at += sectorSize {
			if sector := data[at : at+sectorSize]; !r.accepts(uint32(number), at, sector) {
				return fmt.Errorf("request %d of the %d confirmed ones is missing at offset %d, which starts with %x",
					number, r.Confirmed, offset+at, sector[:16])
			}
		}
	}
	return nil
}

// accepts reports whether a sector at an offset in its block comes from a request, or from a later one for that block.
func (r Result) accepts(number uint32, at int64, sector []byte) bool {
	l := r.Load
	if l.Op == WriteZeroes {
		return [sectorSize]byte(sector) == [sectorSize]byte{}
	}
	id, found := binary.LittleEndian.Uint32(sector), binary.LittleEndian.Uint32(sector[4:])
	buffer := int64(found) % (buffersSize / l.bufferSize()) * l.bufferSize()
	return id == r.id && found >= number && (found-number)%l.blocks() == 0 &&
		bytes.Equal(sector[stampSize:], noise()[buffer+at:][stampSize:sectorSize])
}

// stampSize is the length of the load's ID and the request's number, at the start of each sector.
const stampSize = 8

// offsetOf returns the position of a request on the disk. It repeats the calculation of block_of in guest.c.
func (r Result) offsetOf(number uint32) int64 {
	l := r.Load
	block, width := number%l.blocks(), bits.Len32(l.blocks())
	for again := !l.Sequential; again; again = block >= l.blocks() {
		for range 3 {
			block = (block*0x9E3779B1 + r.id) & (1<<width - 1)
			block ^= block >> (width/2 + 1)
		}
	}
	return l.Offset + int64(block)*l.Stride
}

// noise returns the data from which the guest takes its writes, as fill_buffers in guest.c creates it.
var noise = sync.OnceValue(func() []byte {
	data := make([]byte, 0, buffersSize)
	for x := uint32(1); len(data) < buffersSize; {
		x ^= x << 13
		x ^= x >> 17
		x ^= x << 5
		data = binary.LittleEndian.AppendUint32(data, x)
	}
	return data
})
