package nbd

import (
	"fmt"
	"io"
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
	if err := c.send(r, data); err != nil {
		return err
	}
	magic, err := c.in.Peek(4)
	if err != nil {
		return err
	}
	if be.Uint32(magic) != responseMagic {
		return c.receive(func(uint16, []byte) error { return nil })
	}

	var reply [16]byte
	if _, err := io.ReadFull(c.in, reply[:]); err != nil {
		return err
	}
	if be.Uint64(reply[8:]) != c.cookie {
		return fmt.Errorf("invalid reply %x", reply)
	}
	if be.Uint32(reply[4:]) != 0 {
		return serverError(reply[4:8])
	}
	return nil
}
