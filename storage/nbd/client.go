package nbd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/hamgr/hamgr/internal/sparse"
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
	isDirty     = 1 << 0  // of the flags of a part of the disk
	isZero      = 1 << 1  // likewise, in the context Allocation
	bitmaps     = "qemu:dirty-bitmap:"
)

// statusPiece is the most that one request asks about, in bytes. The protocol's limit is just below 4 GiB.
const statusPiece = 1<<32 - 1<<20

// SearchAhead is a distance for NextData, in bytes. It takes few enough requests to count as one step of a timeout.
const SearchAhead = 256 << 30

// Client reads a disk that QEMU exports, and which parts of it a dirty bitmap has. Once it is open, it is safe for
// concurrent use, and the server works on the requests in parallel.
type Client struct {
	conn net.Conn
	size uint64

	contexts map[uint32]string // the names of the negotiated metadata contexts, by ID

	in *bufio.Reader

	sending   sync.Mutex // held while a request is written
	sendError error      // guarded by sending

	mu       sync.Mutex // guards what follows
	cookie   uint64     // of the last request
	pending  map[uint64]*call
	reading  bool      // a caller reads from in
	progress sync.Cond // signalled when it has finished
	broken   error     // the first error of in
}

// Size is the disk's, bytes.
func (c *Client) Size() uint64 { return c.size }

// Open begins to use a connection to QEMU's server, which stays the caller's. Without a bitmap, there is no Dirty.
func Open(conn net.Conn, export, bitmap string) (*Client, error) { return open(conn, export, bitmap) }

// OpenMapped is like Open, but also asks the server which ranges are zero. That makes Dirty slower, and Blocks and
// NextData exact.
func OpenMapped(conn net.Conn, export, bitmap string) (*Client, error) {
	return open(conn, export, bitmap, Allocation)
}

func open(conn net.Conn, export, bitmap string, contexts ...string) (*Client, error) {
	c := &Client{conn: conn, in: bufio.NewReaderSize(conn, 64<<10), contexts: map[uint32]string{}}
	if err := c.handshake(export, bitmap, contexts); err != nil {
		return nil, fmt.Errorf("nbd: open export %s: %w", export, err)
	}
	return c, nil
}

func (c *Client) handshake(export, bitmap string, contexts []string) error {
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
	if err := c.option(optStructured, nil); err != nil {
		return err
	}
	if bitmap != "" {
		contexts = append(contexts, bitmaps+bitmap)
	}
	if len(contexts) > 0 {
		query := be.AppendUint32(text(export), uint32(len(contexts)))
		for _, name := range contexts {
			query = append(query, text(name)...)
		}
		if err := c.option(optMetaContext, query); err != nil {
			return err
		}
	}
	if bitmap != "" && !c.hasContext(bitmaps+bitmap) {
		return fmt.Errorf("there is no bitmap %s", bitmap)
	}
	return c.option(optGo, append(text(export), 0, 0))
}

func (c *Client) hasContext(name string) bool {
	return slices.Contains(slices.Collect(maps.Values(c.contexts)), name)
}

func text(s string) []byte { return append(be.AppendUint32(nil, uint32(len(s))), s...) }

// option sends an option and records what its replies say about the export.
func (c *Client) option(number uint32, data []byte) error {
	b := be.AppendUint32(be.AppendUint64(nil, optMagic), number)
	if _, err := c.conn.Write(append(be.AppendUint32(b, uint32(len(data))), data...)); err != nil {
		return err
	}
	for {
		var h [20]byte
		if _, err := io.ReadFull(c.in, h[:]); err != nil {
			return err
		}
		kind, n := be.Uint32(h[12:]), be.Uint32(h[16:])
		if be.Uint64(h[:]) != replyMagic || n > maxOption {
			return fmt.Errorf("invalid option reply %x", h)
		}
		data := make([]byte, n)
		if _, err := io.ReadFull(c.in, data); err != nil {
			return err
		}
		switch {
		case kind>>31 != 0:
			return fmt.Errorf("the server refused option %d (%#x): %s", number, kind, data)
		case kind == replyAck:
			return nil
		case kind == replyContext && len(data) >= 4:
			c.contexts[be.Uint32(data)] = string(data[4:])
		case kind == replyInfo && len(data) >= 10 && be.Uint16(data) == infoExport:
			c.size = be.Uint64(data[2:])
		}
	}
}

// extent is a range of a disk with the same flags in one metadata context.
type extent struct {
	offset, length uint64
	flags          uint32
}

// status returns the extents of the dirty bitmap and of the allocation, both from offset on. Each list may end anywhere
// within length, and is empty if its context was not negotiated.
func (c *Client) status(offset, length uint64, flags uint16) (dirty, allocated []extent, err error) {
	r := request{flags: flags, command: cmdStatus, offset: offset, length: length}
	err = c.ask(r, func(kind uint16, data []byte) error {
		if kind != chunkStatus || len(data) < 4 {
			return nil
		}
		list := &dirty
		if c.contexts[be.Uint32(data)] == Allocation {
			list = &allocated
		}
		for at := offset; len(data) >= 12 && at < offset+length; data = data[8:] {
			e := extent{at, min(uint64(be.Uint32(data[4:])), offset+length-at), be.Uint32(data[8:])}
			if e.length == 0 {
				return errors.New("the server returned an empty extent")
			}
			*list = append(*list, e)
			at += e.length
		}
		return nil
	})
	if err == nil && len(dirty) == 0 && (len(allocated) == 0 || len(c.contexts) > 1) {
		err = errors.New("the server returned no extents")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("nbd: read the block status at offset %d: %w", offset, err)
	}
	return dirty, allocated, nil
}

// serverError decodes an error chunk. The protocol numbers its errors like Linux.
func serverError(chunk []byte) error {
	if len(chunk) >= 4 && be.Uint32(chunk) == uint32(syscall.EIO) {
		return fmt.Errorf("the server reported an error: %w", syscall.EIO)
	}
	return fmt.Errorf("the server reported error %x", chunk)
}

var errNoBitmap = errors.New("nbd: the export was opened without a bitmap")

// NextData returns the first range between offset and limit that may not be zero. Both results are limit if there is
// none, or the largest uint64 if the disk has ended.
func (c *Client) NextData(offset, limit uint64) (start, end uint64, err error) {
	for stop := min(limit, c.size); offset < stop; {
		if !c.hasContext(Allocation) {
			return offset, stop, nil
		}
		_, allocated, err := c.status(offset, min(stop-offset, statusPiece), oneExtent)
		if err != nil || len(allocated) == 0 {
			return offset, stop, err
		}
		e := allocated[0]
		if offset += e.length; e.flags&isZero == 0 {
			return e.offset, offset, nil
		}
	}
	if offset >= c.size {
		offset = sparse.None
	}
	return offset, offset, nil
}

// Dirty yields the ranges that are set in the bitmap, in ascending order. yield may call Read.
func (c *Client) Dirty(yield func(offset, length uint64) error) error {
	for at := uint64(0); at < c.size; {
		dirty, _, err := c.status(at, min(c.size-at, statusPiece), 0)
		if err != nil || len(dirty) == 0 {
			return cmp.Or(err, errNoBitmap)
		}
		for _, e := range dirty {
			at += e.length
			if e.flags&isDirty == 0 {
				continue
			}
			if err := yield(e.offset, e.length); err != nil {
				return err
			}
		}
	}
	return nil
}

// Block is what the server knows about a block without reading it.
type Block struct {
	HasData bool // a part of it may not be zero
}

// Blocks divides a range of at most 1 GiB into blocks of a size, and describes each. It needs a bitmap.
func (c *Client) Blocks(offset, length, size uint64) ([]Block, error) {
	blocks := make([]Block, (length+size-1)/size)
	within := func(e extent) []Block { return blocks[(e.offset-offset)/size : (e.offset+e.length-offset+size-1)/size] }
	for at, end := offset, offset+length; at < end; {
		dirty, allocated, err := c.status(at, end-at, 0)
		if err != nil || len(dirty) == 0 {
			return nil, cmp.Or(err, errNoBitmap)
		}
		if len(allocated) == 0 {
			allocated = []extent{{offset: at, length: end - at}}
		}
		for _, e := range allocated {
			part := within(e)
			for i := range part {
				part[i].HasData = part[i].HasData || e.flags&isZero == 0
			}
		}
		a, b := dirty[len(dirty)-1], allocated[len(allocated)-1]
		at = min(a.offset+a.length, b.offset+b.length)
	}
	return blocks, nil
}

// Read fills b, of MaxWrite bytes at most, with what the disk has at offset.
func (c *Client) Read(b []byte, offset uint64) error {
	clear(b) // holes are not sent
	err := c.do(request{command: cmdRead, offset: offset, length: uint64(len(b))}, nil, &call{into: b, offset: offset})
	if err != nil {
		return fmt.Errorf("nbd: read %d bytes at offset %d: %w", len(b), offset, err)
	}
	return nil
}

// heapRequest is larger than the writes of a Linux guest, which has at most 4 MiB in one.
const heapRequest = 8 << 20

// GrowHeap makes a QEMU that serves this client reuse the memory for its large buffers.
//
// A mirror job copies each write to a new buffer. glibc maps and unmaps every buffer that is as large as any that the
// process has freed so far, and the page faults take most of QEMU's time for a large write (M_MMAP_THRESHOLD in
// mallopt(3)). QEMU allocates the buffer of a read before it checks the range, so a read beyond the end of the disk frees a
// larger one without any I/O.
func (c *Client) GrowHeap() {
	// The server refuses the request, and the next one reports a broken connection.
	_ = c.ask(request{command: cmdRead, offset: c.size, length: heapRequest}, nil)
}
