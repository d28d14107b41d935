package wire

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"
)

const (
	// minCompressed is the size of the smallest payload that is worth compressing.
	minCompressed = 1 << 10
	// maxSkipped is the longest run of frames that a compressor passes through without trying.
	maxSkipped = 32
)

// compressor builds the frames for one kind of data, and compresses them if that saves at least an eighth. After a
// failed attempt it backs off exponentially, so that encrypted or random data costs little CPU time.
type compressor struct {
	enabled bool
	skip    int // frames left until the next attempt
	backoff int // frames skipped after the last failed attempt

	choice compressionChoice // of compressIfFaster
}

// compressIfFaster is compress for a stream whose throughput matters.
func (c *compressor) compressIfFaster(out []byte, t Type, payload []byte) (_ []byte, ok bool) {
	began := time.Now()
	if !c.choice.next(began, len(payload)) {
		return out, false
	}
	out, ok = c.compress(out, t, payload)
	c.choice.spent(time.Since(began))
	return out, ok
}

// appendFrame appends a frame of the given type, or a COMPRESSED frame that contains it.
func (c *compressor) appendFrame(out []byte, t Type, payload []byte) []byte {
	out, ok := c.compress(out, t, payload)
	if ok {
		return out
	}
	return appendFrame(out, t, payload)
}

// compress appends a COMPRESSED frame, or returns false and appends nothing.
func (c *compressor) compress(out []byte, t Type, payload []byte) (_ []byte, ok bool) {
	if !c.enabled || len(payload) < minCompressed {
		return out, false
	}
	if c.skip > 0 {
		c.skip--
		return out, false
	}

	start, body := len(out), len(out)+headerSize+2
	out = slices.Grow(out, headerSize+2+s2.MaxEncodedLen(len(payload)))
	size := len(s2.Encode(out[body:cap(out)], payload)) //nolint:staticcheck // The wire format is S2.
	if size > len(payload)-len(payload)/8 {
		c.backoff = min(2*c.backoff+1, maxSkipped)
		c.skip = c.backoff
		return out, false
	}

	c.backoff = 0
	out = out[:body+size]
	binary.BigEndian.PutUint16(out[start+headerSize:], uint16(t))
	putHeader(out[start:], TypeCompressed)
	return out, true
}

// decompress returns the frame that the payload of a COMPRESSED frame contains. It reuses and grows *buf.
func decompress(payload []byte, buf *[]byte) (Type, []byte, error) {
	if len(payload) < 2 {
		return 0, nil, fmt.Errorf("%w: a compressed frame has no type", ErrCorrupt)
	}
	t := Type(binary.BigEndian.Uint16(payload))
	if t != TypePages && t != TypeDisk {
		return 0, nil, fmt.Errorf("%w: a compressed frame contains type %d", ErrCorrupt, t)
	}
	size, err := s2.DecodedLen(payload[2:])
	if err != nil {
		return 0, nil, fmt.Errorf("%w: read the size of a compressed frame: %w", ErrCorrupt, err)
	}
	if size > maxFrame {
		return 0, nil, fmt.Errorf("%w: a compressed frame contains %d bytes, at most %d are allowed",
			ErrTooLarge, size, maxFrame)
	}

	*buf, err = s2.Decode(slices.Grow((*buf)[:0], size), payload[2:])
	if err != nil {
		return 0, nil, fmt.Errorf("%w: decompress a frame: %w", ErrCorrupt, err)
	}
	return t, *buf, nil
}
