package vnf

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// recordReader reads log records from a connection.
type recordReader struct {
	from *bufio.Reader
	body []byte
}

func newRecordReader(from io.Reader) *recordReader {
	return &recordReader{from: bufio.NewReaderSize(from, 64<<10)}
}

// next reads one record. Its body is valid until the next call.
func (r *recordReader) next() (kind byte, body []byte, err error) {
	head, err := r.from.Peek(recordHeaderSize)
	if err != nil {
		return 0, nil, err
	}
	size, kind := int(binary.LittleEndian.Uint32(head)), head[4]
	if size > maxRecord {
		return 0, nil, fmt.Errorf("invalid log record size of %d bytes", size)
	}
	_, _ = r.from.Discard(recordHeaderSize) // The header is buffered, so this cannot fail.
	r.body = slices.Grow(r.body[:0], size)[:size]
	_, err = io.ReadFull(r.from, r.body)
	return kind, r.body, err
}

// more reports whether another complete record is already buffered.
func (r *recordReader) more() bool {
	if r.from.Buffered() < recordHeaderSize {
		return false
	}
	head, _ := r.from.Peek(recordHeaderSize)
	return r.from.Buffered()-recordHeaderSize >= int(binary.LittleEndian.Uint32(head))
}
