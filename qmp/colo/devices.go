package colo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hamgr/hamgr/internal/sockets"
)

const maxDeviceState = 512 << 20 // twice what one virtio graphics card has of pictures at most; the same as in storage/wire

// tooLarge: QEMU counts the pictures of a virtio graphics card to its state, 32 MiB for each of 3840x2160.
func (r *reader) tooLarge() {
	r.fail(fmt.Errorf("%w: more than %d MiB; give the guest fewer or smaller screens, or a graphics card other than virtio", ErrDeviceState, maxDeviceState>>20))
}

// quiet is how long the stream says nothing before QEMU is asked whether that was all.
const quiet = 2 * time.Millisecond

// skipDevices skips the devices' state at the end of the first copy: a checkpoint brings its own, and with a length. Here it has none.
// Once QEMU is in its session it sends nothing until it is answered: what has come by then was the state.
func (s *Session) skipDevices(ctx context.Context) error {
	defer s.conn.SetReadDeadline(time.Time{})
	var failed error // what QEMU says of its session
	for start, last, over := s.in.off, byte(secFooter), false; ; {
		if s.in.off-start > maxDeviceState {
			s.in.tooLarge()
			return s.in.err
		}
		err := sockets.ReadUntil(s.conn, time.Now().Add(quiet), func() (bool, error) {
			_, err := s.in.in.Peek(1)
			return true, err
		})
		if n := s.in.in.Buffered(); n > 0 {
			b, _ := s.in.in.Peek(n)
			last = b[n-1]
			s.in.in.Discard(n)
			s.in.off += uint64(n)
			continue
		}
		switch {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			s.in.short(err, 1, "device state")
			if now, err := queryStatus(ctx, s.client); err == nil && now.Status == "completed" {
				return now.notInSession()
			}
			return s.in.err
		case over && last != secEOF:
			s.in.wrong("device state that ends with %#x, expected a zero byte", last)
			return s.in.err
		case over:
			return nil
		}
		before := failed
		if over, failed = s.inSession(ctx); failed != nil && before != nil {
			return failed // the first time, the stream may have ended meanwhile, which says more
		}
	}
}

// early names the device whose state comes before the end of ram.
func (r *reader) early() {
	r.take(5, "a section")
	name := r.name("a section's name")
	r.wrong("device %q comes before the end of ram; a guest with it cannot be protected", name)
}

// expect reads one COLO message.
func (r *reader) expect(want uint32) error {
	if got := r.u32("a COLO message"); r.err == nil && got != want {
		r.wrong("COLO message %d, expected %d", got, want)
	}
	return r.err
}

// checkpoint reads the ram sections of one checkpoint, up to the EOF byte.
func (r *reader) checkpoint(sink Sink) error {
	r.sink, r.budget = sink, 0
	for _, b := range r.blocks {
		r.budget += 2 * (b.Size / PageSize)
	}
	for r.err == nil {
		switch kind := r.u8("a section of a checkpoint"); {
		case r.err != nil || kind == secEOF:
			return r.err
		case kind == secCommand || kind == secPart || kind == secEnd:
			r.runSection(kind)
		default:
			r.wrong("section of type %#x in a checkpoint, expected ram or a command", kind)
		}
	}
	return r.err
}

// deviceState reads a checkpoint's device state into buf, or into a larger one.
func (r *reader) deviceState(buf []byte) ([]byte, error) {
	r.expect(msgVMStateSize)
	n := r.u64("the device state's length")
	if n > maxDeviceState {
		r.tooLarge()
	}
	if r.err != nil {
		return buf, r.err
	}
	if uint64(cap(buf)) < n {
		buf = make([]byte, n, n+n/4)
	}
	buf = buf[:n]
	r.fill(buf, "device state")
	if r.err == nil && !bytes.HasSuffix(buf, []byte{secEOF}) {
		r.wrong("%d bytes of device state, expected a zero byte at their end", n)
	}
	return buf, r.err
}
