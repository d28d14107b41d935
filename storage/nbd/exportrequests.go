package nbd

import (
	"bytes"
	"fmt"
	"io"
	"syscall"
)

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
