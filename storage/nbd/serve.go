// Package nbd is the end of a QEMU mirror job: a server of the Network Block Device protocol for one
// client, which cannot read the disk. It implements the fixed newstyle handshake with the options INFO, GO and
// ABORT, and the requests WRITE, FLUSH, TRIM, WRITE_ZEROES and DISC of
// https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md. It also has a client, and a read-only server for backup
// programs (export.go). It starts no goroutine.
package nbd

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/buffers"
)

// Target takes what the client writes, one call at a time. A call ends when the write may be
// acknowledged.
type Target interface {
	// Write is given MaxWrite bytes at most. The data belongs to the target from now on, and is from buffers.Get.
	Write(offset uint64, data []byte) error
	// Zero is for zeroes, and for data that the guest does not need any more (discard).
	Zero(offset, length uint64) error
}

// Discarder is a Target that treats discards differently from zeroes.
type Discarder interface {
	Discard(offset, length uint64) error
}

const (
	// MaxWrite is the most that Target.Write is given at once, bytes. Longer requests come in pieces.
	MaxWrite = 1 << 20

	// maxRequest limits data and zeroes alike, since QEMU knows one limit for both. With a smaller one
	// the empty parts of a large disk would take many more requests.
	maxRequest = 32 << 20

	requestSize   = 28 // without data
	requestMagic  = 0x25609513
	responseMagic = 0x67446698

	cmdWrite  = 1
	cmdDisc   = 2
	cmdFlush  = 3
	cmdTrim   = 4
	cmdZeroes = 6
)

type server struct {
	conn io.Writer // for the handshake's answers
	in   *bufio.Reader
	out  *bufio.Writer
	size uint64
	to   Target
}

// request is one of the client.
type request struct {
	flags, command uint16
	cookie         uint64
	offset, length uint64
}

// Serve lets the client of conn write to a disk of size bytes, until it has gone. It returns nil when
// the client said so, or closed the connection between two requests. The caller closes conn. An error of
// the target is answered as an I/O error, and does not end Serve.
func Serve(conn net.Conn, size uint64, to Target) error {
	s := &server{conn: conn, in: bufio.NewReaderSize(conn, 64<<10), out: bufio.NewWriter(conn), size: size, to: to}
	if err := s.handshake(); err != nil {
		if errors.Is(err, errAborted) {
			return nil
		}
		return fmt.Errorf("nbd: handshake: %w", err)
	}
	for {
		if s.in.Buffered() < requestSize { // else one system call answers several requests
			if err := s.out.Flush(); err != nil {
				return fmt.Errorf("nbd: %w", err)
			}
		}
		r, err := s.next()
		if errors.Is(err, io.EOF) || err == nil && r.command == cmdDisc {
			return nil
		}
		if err != nil {
			return err
		}
		if !s.expects(r) { // An error reply could go unnoticed, because a paused job keeps its socket when it fails.
			return fmt.Errorf("nbd: unexpected request %d for %d bytes at %d", r.command, r.length, r.offset)
		}
		failed, err := s.do(r)
		if err != nil {
			return fmt.Errorf("nbd: a write of %d bytes at %d broke off: %w", r.length, r.offset, err)
		}
		if err := s.respond(r, failed); err != nil {
			return fmt.Errorf("nbd: %w", err)
		}
	}
}

// next reads a request, without its data. io.EOF means that there is none any more.
func (s *server) next() (r request, err error) {
	var h [requestSize]byte
	if _, err := io.ReadFull(s.in, h[:]); err != nil {
		return r, err
	}
	if be.Uint32(h[:]) != requestMagic {
		return r, fmt.Errorf("nbd: a request begins with %x", h[:4])
	}
	r = request{flags: be.Uint16(h[4:]), command: be.Uint16(h[6:]), cookie: be.Uint64(h[8:]), offset: be.Uint64(h[16:]), length: uint64(be.Uint32(h[24:]))}
	switch r.command {
	case cmdWrite, cmdTrim, cmdZeroes:
		if r.offset > s.size || r.length > s.size-r.offset {
			return r, fmt.Errorf("nbd: %d bytes at %d are beyond the end of a disk of %d", r.length, r.offset, s.size)
		}
	}
	if r.command == cmdWrite && r.length > maxRequest {
		return r, fmt.Errorf("nbd: a write of %d bytes, at most %d are possible", r.length, maxRequest)
	}
	return r, nil
}

// expects reports whether a mirror job sends such a request. A read of a part of the disk would need its real contents.
func (s *server) expects(r request) bool {
	if r.command == cmdRead {
		return r.offset == 0 && r.length == s.size && r.length <= MaxWrite
	}
	return r.command == cmdWrite || r.command == cmdFlush || r.command == cmdTrim || r.command == cmdZeroes
}

// do carries out a request. failed is the client's to know; err ends the connection.
func (s *server) do(r request) (failed syscall.Errno, err error) {
	switch r.command {
	case cmdWrite:
		return s.write(r.offset, r.length)
	case cmdTrim, cmdZeroes:
		zero := s.to.Zero
		if to, ok := s.to.(Discarder); ok && r.command == cmdTrim {
			zero = to.Discard
		}
		if r.length > 0 && zero(r.offset, r.length) != nil {
			failed = syscall.EIO
		}
	case cmdFlush: // what was acknowledged is the target's
	}
	return failed, nil
}

// write reads all of the data, even when the target has refused a part of it: the next request comes after.
func (s *server) write(offset, length uint64) (failed syscall.Errno, err error) {
	for length > 0 {
		data := buffers.Get(int(min(length, MaxWrite)))
		if _, err := io.ReadFull(s.in, data); err != nil {
			return failed, err
		}
		if failed == 0 && s.to.Write(offset, data) != nil {
			failed = syscall.EIO
		}
		offset, length = offset+uint64(len(data)), length-uint64(len(data))
	}
	return failed, nil
}

// respond answers a request. QEMU reads a small target as a whole, and skips the zeroes of the source if it finds only
// zeroes (bdrv_co_is_all_zeroes in block/io.c). The contents are unknown here, so the reply has none.
func (s *server) respond(r request, failed syscall.Errno) error {
	b := be.AppendUint32(s.out.AvailableBuffer(), responseMagic)
	b = be.AppendUint32(b, uint32(failed))
	b = be.AppendUint64(b, r.cookie)
	if r.command == cmdRead {
		b = append(b, bytes.Repeat([]byte{0xff}, int(r.length))...)
	}
	_, err := s.out.Write(b)
	return err
}

// ErrGone says that the client has closed its end.
var ErrGone = errors.New("nbd: the mirror has ended")

// Alive is nil if the client has not closed its end yet. It does not disturb Serve, nor wait for it: data
// that Serve has not read does not hide the end. QEMU lets a guest's write succeed when only its
// mirror has failed, so whoever needs all writes has to ask while the guest stands still.
func Alive(conn *net.UnixConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	p := []unix.PollFd{{Events: unix.POLLRDHUP}}
	controlErr := raw.Control(func(fd uintptr) { // Read would wait for that of Serve
		p[0].Fd, err = int32(fd), unix.EINTR
		for errors.Is(err, unix.EINTR) { // the Go runtime sends signals
			_, err = unix.Poll(p, 0)
		}
	})
	if err = errors.Join(controlErr, err); err != nil {
		return fmt.Errorf("nbd: check the mirror: %w", err)
	}
	if p[0].Revents&(unix.POLLRDHUP|unix.POLLHUP|unix.POLLERR|unix.POLLNVAL) != 0 {
		return ErrGone
	}
	return nil
}
