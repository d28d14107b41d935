package wire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"
)

// applyDelta applies the body of a delta record to a page. It returns what follows the record.
func applyDelta(page, body []byte) (rest []byte, changed bool, err error) {
	if len(body) < 8 {
		return nil, false, fmt.Errorf("%w: a delta record has no line mask", ErrCorrupt)
	}
	lines := binary.BigEndian.Uint64(body)
	body, changed = body[8:], lines != 0
	for ; lines != 0; lines &= lines - 1 {
		if len(body) == 0 || len(body) < 1+bits.OnesCount8(body[0])*wordSize {
			return nil, false, fmt.Errorf("%w: a delta record is truncated", ErrCorrupt)
		}
		line, words := page[bits.TrailingZeros64(lines)*lineSize:], body[0]
		body = body[1:]
		for ; words != 0; words &= words - 1 {
			copy(line[bits.TrailingZeros8(words)*wordSize:], body[:wordSize])
			body = body[wordSize:]
		}
	}
	return body, changed, nil
}

// maxExpansion limits the size of a PAGES payload after ExpandPages. A correct sender stays far below it, because its
// payloads have at most slabSize bytes before encoding.
const maxExpansion = maxFrame

// ExpandPages appends the records of a PAGES payload to out, with each delta record replaced by the whole page, so that
// ParsePages can read them. Pages that have not changed are left out. It returns the number of records in the payload.
//
// read fills a buffer with a page of the last committed checkpoint. A page whose checksum is wrong after the delta has
// been applied is an ErrCorrupt.
func ExpandPages(out, payload []byte, read func(Page) error) (expanded []byte, records uint64, err error) {
	limit := len(out) + maxExpansion
	for ; len(payload) > 0; records++ {
		if len(payload) < recordSize || len(out) > limit {
			return nil, 0, fmt.Errorf("%w: a page record is truncated, or its frame has too many pages", ErrCorrupt)
		}
		if payload[2] == pageDelta {
			if out, payload, err = expandDelta(out, payload, read); err != nil {
				return nil, 0, err
			}
			continue
		}
		length := recordSize
		if payload[2] == pageData {
			length = min(recordSize+PageSize, len(payload)) // ParsePages reports a truncated page.
		}
		out, payload = append(out, payload[:length]...), payload[length:]
	}
	return out, records, nil
}

// expandDelta expands the first record of a payload, and returns the remaining records.
func expandDelta(out, payload []byte, read func(Page) error) (expanded, rest []byte, err error) {
	p := Page{Block: int(binary.BigEndian.Uint16(payload)), Offset: binary.BigEndian.Uint64(payload[8:])}
	if p.Offset%PageSize != 0 {
		return nil, nil, fmt.Errorf("%w: page offset %#x", ErrCorrupt, p.Offset)
	}

	start := len(out)
	out = appendRecord(out, p.Block, pageData, 0, p.Offset)
	out = slices.Grow(out, PageSize)[:len(out)+PageSize]
	p.Data = out[start+recordSize:]
	if err := read(p); err != nil {
		return nil, nil, err
	}

	rest, changed, err := applyDelta(p.Data, payload[recordSize:])
	if err != nil {
		return nil, nil, err
	}
	if crc32.Checksum(p.Data, castagnoli) != binary.BigEndian.Uint32(payload[4:]) {
		return nil, nil, fmt.Errorf(
			"%w: the page at %#x of block %d has the wrong checksum after its delta was applied",
			ErrCorrupt, p.Offset, p.Block)
	}
	if !changed {
		out = out[:start]
	}
	return out, rest, nil
}
