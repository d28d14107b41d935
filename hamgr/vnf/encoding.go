package vnf

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"unsafe"
)

// maxText is the maximum length of a string or byte slice in a table.
const maxText = 1 << 20

var errShort = errors.New("truncated log record")

// write appends the encoding of a value.
func (l *layout) write(to []byte, value unsafe.Pointer) []byte {
	for _, p := range l.parts {
		at := unsafe.Add(value, p.at)
		switch p.kind {
		case text:
			s := *(*string)(at)
			to = append(appendLength(to, len(s)), s...)
		case byteSlice:
			b := *(*[]byte)(at)
			to = append(appendLength(to, len(b)), b...)
		case address:
			b, _ := (*netip.Addr)(at).MarshalBinary() // never fails
			to = append(appendLength(to, len(b)), b...)
		default:
			to = append(to, unsafe.Slice((*byte)(at), p.size)...)
		}
	}
	return to
}

func appendLength(to []byte, n int) []byte {
	if n > maxText {
		panic(fmt.Sprintf("vnf: a string or byte slice of %d bytes is too long for a table; the limit is %d",
			n, maxText))
	}
	return binary.AppendUvarint(to, uint64(n))
}

// read decodes a value from the start of from, and returns the remaining bytes. The value shares no memory with from.
func (l *layout) read(from []byte, value unsafe.Pointer) (rest []byte, err error) {
	for _, p := range l.parts {
		at, size := unsafe.Add(value, p.at), uint64(p.size)
		if p.kind >= text {
			length, n := binary.Uvarint(from)
			if n <= 0 {
				return nil, errShort
			}
			size, from = length, from[n:]
		}
		if size > uint64(len(from)) {
			return nil, errShort
		}
		data := from[:size]
		from = from[size:]
		switch p.kind {
		case plain:
			copy(unsafe.Slice((*byte)(at), p.size), data)
		case boolean:
			*(*bool)(at) = data[0] != 0
		case text:
			*(*string)(at) = string(data)
		case byteSlice:
			*(*[]byte)(at) = bytes.Clone(data)
		case address:
			if err := (*netip.Addr)(at).UnmarshalBinary(data); err != nil {
				return nil, err
			}
		}
	}

	return from, nil
}
