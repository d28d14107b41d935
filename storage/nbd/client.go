package nbd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
)

const (
	optStructured  = 8
	optMetaContext = 10

	cmdRead   = 0
	cmdStatus = 7

	chunkMagic  = 0x668e33ef
	chunkData   = 1
	chunkStatus = 5
	chunkError  = 1 << 15
	lastChunk   = 1 << 0  // of a chunk's flags
	maxChunk    = 2 << 20 // bytes; QEMU's longest is a little more than 1 MiB
	statusPiece = 1 << 30 // bytes of the disk that one request asks about
	isDirty     = 1 << 0  // of the flags of a part of the disk
	bitmaps     = "qemu:dirty-bitmap:"
)

// Client reads a disk that QEMU exports, and which parts of it a dirty bitmap has. For one goroutine.
type Client struct {
	conn   net.Conn
	in     *bufio.Reader
	size   uint64
	cookie uint64 // of the last request
}

// Size is the disk's, bytes.
func (c *Client) Size() uint64 { return c.size }

// Open begins to use a connection to QEMU's server, which stays the caller's. Without a bitmap, there is no Dirty.
func Open(conn net.Conn, export, bitmap string) (*Client, error) {
	c := &Client{conn: conn, in: bufio.NewReaderSize(conn, 64<<10)}
	if err := c.handshake(export, bitmap); err != nil {
		return nil, fmt.Errorf("nbd: open export %s: %w", export, err)
	}
	return c, nil
}

func (c *Client) handshake(export, bitmap string) error {
	var hello [18]byte
	if _, err := io.ReadFull(c.in, hello[:]); err != nil {
		return err
	}
	if string(hello[:16]) != greeting {
		return fmt.Errorf("unexpected greeting %x", hello)
	}
	if _, err := c.conn.Write(be.AppendUint32(nil, fixedNewstyle|noZeroes)); err != nil {
		return err
	}
	name := text(export)
	context := append(be.AppendUint32(name, 1), text(bitmaps+bitmap)...)
	_, err := c.option(optStructured, nil)
	if err == nil && bitmap != "" {
		var contexts int
		if contexts, err = c.option(optMetaContext, context); err == nil && contexts != 1 {
			err = fmt.Errorf("there is no bitmap %s", bitmap)
		}
	}
	if err == nil {
		_, err = c.option(optGo, append(text(export), 0, 0))
	}
	return err
}

func text(s string) []byte { return append(be.AppendUint32(nil, uint32(len(s))), s...) }

// option returns the number of answers before the last one.
func (c *Client) option(number uint32, data []byte) (answers int, err error) {
	b := be.AppendUint32(be.AppendUint64(nil, optMagic), number)
	if _, err := c.conn.Write(append(be.AppendUint32(b, uint32(len(data))), data...)); err != nil {
		return 0, err
	}
	for ; ; answers++ {
		var h [20]byte
		if _, err := io.ReadFull(c.in, h[:]); err != nil {
			return 0, err
		}
		kind, n := be.Uint32(h[12:]), be.Uint32(h[16:])
		if be.Uint64(h[:]) != replyMagic || n > maxOption {
			return 0, fmt.Errorf("invalid option reply %x", h)
		}
		data := make([]byte, n)
		if _, err := io.ReadFull(c.in, data); err != nil {
			return 0, err
		}
		switch {
		case kind>>31 != 0:
			return 0, fmt.Errorf("the server refused option %d (%#x): %s", number, kind, data)
		case kind == replyAck:
			return answers, nil
		case kind == replyInfo && len(data) >= 10 && be.Uint16(data) == infoExport:
			c.size = be.Uint64(data[2:])
		}
	}
}

// ask sends a request and gives each chunk of its answer to take.
func (c *Client) ask(command uint16, offset uint64, length uint32, take func(kind uint16, data []byte) error) error {
	c.cookie++
	b := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, requestMagic), 0), command)
	b = be.AppendUint64(be.AppendUint64(b, c.cookie), offset)
	if _, err := c.conn.Write(be.AppendUint32(b, length)); err != nil {
		return err
	}
	for {
		var h [20]byte
		if _, err := io.ReadFull(c.in, h[:]); err != nil {
			return err
		}
		flags, kind, n := be.Uint16(h[4:]), be.Uint16(h[6:]), be.Uint32(h[16:])
		if be.Uint32(h[:]) != chunkMagic || be.Uint64(h[8:]) != c.cookie || n > maxChunk {
			return fmt.Errorf("invalid chunk header %x", h)
		}
		data := make([]byte, n)
		if _, err := io.ReadFull(c.in, data); err != nil {
			return err
		}
		if kind&chunkError != 0 {
			return fmt.Errorf("the server reported error %x", data)
		}
		if err := take(kind, data); err != nil {
			return err
		}
		if flags&lastChunk != 0 {
			return nil
		}
	}
}

// Dirty yields the parts of the disk that the bitmap has, in their order. yield may Read.
func (c *Client) Dirty(yield func(offset, length uint64) error) error {
	type part struct{ offset, length uint64 }
	for at := uint64(0); at < c.size; {
		var parts []part
		start := at
		err := c.ask(cmdStatus, at, uint32(min(c.size-at, statusPiece)), func(kind uint16, data []byte) error {
			if kind != chunkStatus || len(data) < 4 {
				return nil
			}
			for data = data[4:]; len(data) >= 8; data = data[8:] {
				length := min(uint64(be.Uint32(data)), c.size-at)
				if be.Uint32(data[4:])&isDirty != 0 {
					parts = append(parts, part{at, length})
				}
				at += length
			}
			return nil
		})
		if err == nil && at == start {
			err = errors.New("the server returned no extents")
		}
		if err != nil {
			return fmt.Errorf("nbd: read the dirty bitmap at offset %d: %w", start, err)
		}
		for _, p := range parts {
			if err := yield(p.offset, p.length); err != nil {
				return err
			}
		}
	}
	return nil
}

// Read fills b, of MaxWrite bytes at most, with what the disk has at offset.
func (c *Client) Read(b []byte, offset uint64) error {
	clear(b) // holes are not sent
	err := c.ask(cmdRead, offset, uint32(len(b)), func(kind uint16, data []byte) error {
		if kind != chunkData {
			return nil
		}
		if len(data) < 8 || be.Uint64(data) < offset || be.Uint64(data)-offset > uint64(len(b)) || len(data)-8 > len(b)-int(be.Uint64(data)-offset) {
			return fmt.Errorf("received %d bytes outside the requested range", len(data))
		}
		copy(b[be.Uint64(data)-offset:], data[8:])
		return nil
	})
	if err != nil {
		return fmt.Errorf("nbd: read %d bytes at offset %d: %w", len(b), offset, err)
	}
	return nil
}
