package wire

import (
	"encoding/binary"
	"hash/crc32"
)

// A delta record describes a page by the words in which it differs from the version that was sent last. A page has 64
// lines of 8 words. The record has a mask of the changed lines, and for each of those a mask of the changed words,
// followed by these words. Its header has the checksum of the whole new page.

const (
	pageData  = 0
	pageFill  = 1
	pageDelta = 2

	wordSize = 8
	lineSize = 8 * wordSize
)

// appendDelta appends a delta record that turns old into page, and updates old. It appends nothing and returns false
// if the record would be larger than the page.
func appendDelta(out []byte, block int, offset uint64, old, page *[PageSize]byte) ([]byte, bool) {
	start := len(out)
	out = appendRecord(out, block, pageDelta, 0, offset)
	binary.BigEndian.PutUint32(out[start+4:], crc32.Checksum(page[:], castagnoli))
	out = append(out, make([]byte, 8)...)
	if *old == *page {
		return out, true
	}

	var lines uint64
	for line := range PageSize / lineSize {
		was, is := (*[lineSize]byte)(old[line*lineSize:]), (*[lineSize]byte)(page[line*lineSize:])
		if *was == *is {
			continue
		}
		lines |= 1 << line
		mask := len(out)
		out = append(out, 0)
		for word := range lineSize / wordSize {
			value := binary.LittleEndian.Uint64(is[word*wordSize:])
			if value != binary.LittleEndian.Uint64(was[word*wordSize:]) {
				out[mask] |= 1 << word
				out = binary.LittleEndian.AppendUint64(out, value)
			}
		}
		*was = *is
	}

	if len(out)-start > recordSize+PageSize {
		return out[:start], false
	}
	binary.BigEndian.PutUint64(out[start+recordSize:], lines)
	return out, true
}
