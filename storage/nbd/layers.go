package nbd

import (
	"fmt"
	"net"
)

// allocationDepth is QEMU's metadata context that says which image of a backing chain contains a range. The top image
// has the number 1.
const allocationDepth = "qemu:allocation-depth"

// OpenLayered is like Open without a bitmap, but allows Top. The export needs the option allocation-depth.
func OpenLayered(conn net.Conn, export string) (*Client, error) {
	c, err := open(conn, export, "", allocationDepth)
	if err != nil {
		return nil, err
	}
	if !c.hasContext(allocationDepth) {
		return nil, fmt.Errorf("nbd: export %s does not report which image contains a range", export)
	}
	return c, nil
}

// Top yields the ranges that the top image of a backing chain contains, in ascending order. They include the zeroes
// that hide data of a backing image. progress is called for each reply of the server.
func (c *Client) Top(progress func(), yield func(offset, length uint64) error) error {
	if !c.hasContext(allocationDepth) {
		return fmt.Errorf("nbd: the export was opened without %s", allocationDepth)
	}
	for at := uint64(0); at < c.size; {
		depths, _, err := c.status(at, min(c.size-at, statusPiece), 0)
		if err != nil {
			return fmt.Errorf("find the ranges of the top image from offset %d: %w", at, err)
		}
		progress()
		for _, e := range depths {
			at += e.length
			if e.flags != 1 {
				continue
			}
			if err := yield(e.offset, e.length); err != nil {
				return err
			}
		}
	}
	return nil
}
