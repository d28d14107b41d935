package nbd

import (
	"fmt"
)

// Write writes data, of MaxWrite bytes at most, to a writable export.
func (c *Client) Write(offset uint64, data []byte) error {
	if err := c.change(request{command: cmdWrite, offset: offset, length: uint64(len(data))}, data); err != nil {
		return fmt.Errorf("nbd: write %d bytes at offset %d: %w", len(data), offset, err)
	}
	return nil
}

// Zero makes a range of a writable export read as zeroes.
func (c *Client) Zero(offset, length uint64) error {
	for end := offset + length; offset < end; offset += maxRequest {
		r := request{command: cmdZeroes, offset: offset, length: min(end-offset, maxRequest)}
		if err := c.change(r, nil); err != nil {
			return fmt.Errorf("nbd: write %d zeroes at offset %d: %w", r.length, offset, err)
		}
	}
	return nil
}

// change sends a request whose reply has no data. A server may send that reply in the simple or the structured form.
func (c *Client) change(r request, data []byte) error {
	return c.do(r, data, &call{})
}
