package nbd

import (
	"bufio"
	"errors"
	"io"
)

// Export is a read-only disk that ServeExports offers, for example to a backup program.
type Export struct {
	Name string
	Size uint64
	Data io.ReaderAt
	// Contexts maps the name of each metadata context to a function that returns the flags of a block.
	Contexts map[string]func(block uint64) (uint32, error)
	Block    uint64 // the size of those blocks, in bytes
	// NextData returns the first block at or after from that is not empty and unchanged. All blocks before it have the
	// flags of from. It may be nil.
	NextData func(from uint64) uint64
}

// The names and flags of the metadata contexts. They are the same as QEMU's.
const (
	Allocation = "base:allocation"
	Hole       = 1<<0 | 1<<1 // a hole that reads as zeroes
	Bitmap     = bitmaps     // followed by the name of the bitmap
	Dirty      = isDirty
)

const (
	optList        = 3
	optListContext = 9

	replyServer  = 2
	replyContext = 4
	replyInvalid = 1<<31 | 3
	replyUnknown = 1<<31 | 6

	readOnlyFlags = 1<<0 | 1<<1 | 1<<8 // NBD_FLAG_HAS_FLAGS, NBD_FLAG_READ_ONLY, NBD_FLAG_CAN_MULTI_CONN
	oneExtent     = 1 << 3             // NBD_CMD_FLAG_REQ_ONE
	statusBlocks  = 1 << 14            // the most blocks that are looked up for one status reply
)

// exporter serves the exports to one client.
type exporter struct {
	*server
	exports    []Export
	chosen     *Export
	structured bool
	contexts   []string // selected by the client; the index is the context ID
}

// ServeExports serves one of the exports, chosen by the client, until the client disconnects. The first export is the
// default. A failed read is reported to the client as EIO.
func ServeExports(conn io.ReadWriter, exports []Export) error {
	s := &exporter{server: &server{conn: conn, in: bufio.NewReader(conn)}, exports: exports}
	err := s.serve()
	if errors.Is(err, errAborted) || errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// serve negotiates an export, and answers requests until the client asks to disconnect.
func (s *exporter) serve() error {
	if err := s.negotiate(s.takeOption); err != nil {
		return err
	}
	s.size = s.chosen.Size

	for {
		r, err := s.next()
		if err != nil {
			return err
		}
		if r.command == cmdDisc {
			return nil
		}
		if err := s.takeRequest(r); err != nil {
			return err
		}
	}
}
