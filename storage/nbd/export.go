package nbd

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"syscall"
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

func (s *exporter) takeOption(option uint32, data []byte) (done bool, err error) {
	switch option {
	case optStructured:
		s.structured = true
	case optList:
		for _, e := range s.exports {
			if err := s.answer(option, replyServer, text(e.Name)); err != nil {
				return false, err
			}
		}
	case optInfo, optGo, optListContext, optMetaContext:
		return s.takeExport(option, data)
	default:
		return false, s.answer(option, replyUnsupported, nil)
	}
	return false, s.answer(option, replyAck, nil)
}

// takeExport handles the options whose data starts with the name of an export.
func (s *exporter) takeExport(option uint32, data []byte) (done bool, err error) {
	name, rest, ok := cutText(data)
	i := slices.IndexFunc(s.exports, func(e Export) bool { return e.Name == name || name == "" })
	switch {
	case !ok:
		return false, s.answer(option, replyInvalid, nil)
	case i < 0:
		return false, s.answer(option, replyUnknown, []byte("there is no such disk"))
	case option == optListContext || option == optMetaContext:
		return false, s.selectContexts(option, s.exports[i], rest)
	}
	s.chosen = &s.exports[i]
	return option == optGo, s.describe(option, s.chosen.Size, readOnlyFlags)
}

func (s *exporter) selectContexts(option uint32, e Export, data []byte) error {
	if len(data) < 4 || !s.structured {
		return s.answer(option, replyInvalid, nil)
	}
	var queries, found []string
	for query, rest, ok := cutText(data[4:]); ok; query, rest, ok = cutText(rest) {
		queries = append(queries, query)
	}

	for _, name := range slices.Sorted(maps.Keys(e.Contexts)) {
		isPrefix := func(query string) bool { return strings.HasPrefix(name, query) }
		listed := len(queries) == 0 || slices.ContainsFunc(queries, isPrefix)
		if slices.Contains(queries, name) || option == optListContext && listed {
			id := be.AppendUint32(nil, uint32(len(found)))
			if err := s.answer(option, replyContext, append(id, name...)); err != nil {
				return err
			}
			found = append(found, name)
		}
	}

	if option == optMetaContext {
		s.contexts = found
	}
	return s.answer(option, replyAck, nil)
}

// cutText splits a length-prefixed string, as written by text, from the start of data.
func cutText(data []byte) (s string, rest []byte, ok bool) {
	if len(data) < 4 || uint64(be.Uint32(data)) > uint64(len(data)-4) {
		return "", nil, false
	}
	end := 4 + be.Uint32(data)
	return string(data[4:end]), data[end:], true
}

func (s *exporter) takeRequest(r request) error {
	inside := r.length > 0 && r.offset <= s.size && r.length <= s.size-r.offset
	switch {
	case r.command == cmdWrite:
		if _, err := io.CopyN(io.Discard, s.in, int64(r.length)); err != nil {
			return fmt.Errorf("nbd: skip a write to a read-only export: %w", err)
		}
		return s.fail(r, syscall.EPERM)
	case r.command == cmdTrim || r.command == cmdZeroes:
		return s.fail(r, syscall.EPERM)
	case r.command == cmdRead && inside && r.length <= maxRequest:
		return s.read(r)
	case r.command == cmdStatus && inside && len(s.contexts) > 0:
		return s.status(r)
	}
	return s.fail(r, syscall.EINVAL)
}

func (s *exporter) read(r request) error {
	data := make([]byte, r.length)
	if n, _ := s.chosen.Data.ReadAt(data, int64(r.offset)); n < len(data) {
		return s.fail(r, syscall.EIO)
	}
	if s.structured {
		return s.chunk(r, chunkData, true, be.AppendUint64(nil, r.offset), data)
	}
	return s.simple(r, 0, data)
}

func (s *exporter) status(r request) error {
	for id, name := range s.contexts {
		flagsOf := s.chosen.Contexts[name]
		if flagsOf == nil { // it was selected for another export
			return s.fail(r, syscall.EINVAL)
		}
		extents, err := s.extents(r, flagsOf)
		if err != nil {
			return s.fail(r, syscall.EIO)
		}
		last := id == len(s.contexts)-1
		if err := s.chunk(r, chunkStatus, last, be.AppendUint32(nil, uint32(id)), extents); err != nil {
			return err
		}
	}
	return nil
}

// extents encodes the status of the requested range as pairs of a length and flags.
func (s *exporter) extents(r request, flagsOf func(uint64) (uint32, error)) (list []byte, err error) {
	size := s.chosen.Block
	for n, at, end := 0, r.offset, r.offset+r.length; n < statusBlocks && at < end; n++ {
		flags, err := flagsOf(at / size)
		if err != nil {
			return nil, err
		}

		next := at/size + 1
		if s.chosen.NextData != nil {
			next = max(next, min(s.chosen.NextData(at/size), end/size))
		}

		length := uint32(min(end, next*size) - at)
		at += uint64(length)
		switch last := len(list) - 8; {
		case last >= 0 && be.Uint32(list[last+4:]) == flags:
			be.PutUint32(list[last:], be.Uint32(list[last:])+length)
		case last >= 0 && r.flags&oneExtent != 0:
			return list, nil
		default:
			list = be.AppendUint32(be.AppendUint32(list, length), flags)
		}
	}
	return list, nil
}

func (s *exporter) fail(r request, why syscall.Errno) error {
	if s.structured {
		return s.chunk(r, chunkError|1, true, be.AppendUint32(nil, uint32(why)), []byte{0, 0}) // without a message
	}
	return s.simple(r, why, nil)
}

// simple sends a simple reply, for a client that has not negotiated structured ones.
func (s *exporter) simple(r request, failed syscall.Errno, data []byte) error {
	return s.send(be.AppendUint64(be.AppendUint32(be.AppendUint32(nil, responseMagic), uint32(failed)), r.cookie), data)
}

// chunk sends one chunk of a structured reply.
func (s *exporter) chunk(r request, kind uint16, last bool, head, data []byte) error {
	flags := uint16(0)
	if last {
		flags = lastChunk
	}
	b := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, chunkMagic), flags), kind)
	b = be.AppendUint32(be.AppendUint64(b, r.cookie), uint32(len(head)+len(data)))
	return s.send(append(b, head...), data)
}

func (s *exporter) send(head, data []byte) error {
	if _, err := io.Copy(s.conn, io.MultiReader(bytes.NewReader(head), bytes.NewReader(data))); err != nil {
		return fmt.Errorf("nbd: send a reply: %w", err)
	}
	return nil
}
