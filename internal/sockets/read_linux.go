package sockets

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Data that waits at a deadline gets firstGrace to be read. That time doubles whenever it has not sufficed, up to
// lastGrace, so a flood extends a deadline by a second at most.
const firstGrace, lastGrace = time.Millisecond, 512 * time.Millisecond

// Reader is a connection or a file whose reads can time out.
type Reader interface{ SetReadDeadline(time.Time) error }

// ReadUntil calls read, which reads from r, until it reports done or fails. It returns os.ErrDeadlineExceeded once the
// deadline has passed and the kernel has nothing more for r. It leaves a read deadline set.
//
// Use it wherever a timeout means that nothing has arrived. A deadline alone does not show that: if it expires while
// the process waits for a CPU, Go fails the read without trying the descriptor.
func ReadUntil(r Reader, deadline time.Time, read func() (done bool, err error)) error {
	for grace := firstGrace; ; grace *= 2 {
		err := r.SetReadDeadline(deadline)
		for done := false; !done && err == nil; {
			done, err = read()
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || grace > lastGrace || !isReadable(r) {
			return err
		}
		deadline = time.Now().Add(grace)
	}
}

// isReadable reports whether a read would return immediately. It is false for a reader without a descriptor.
func isReadable(r Reader) bool {
	conn, ok := r.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return true // The next read reports the error.
	}
	poll := []unix.PollFd{{Events: unix.POLLIN}}
	err = Control(raw, func(fd int) error {
		poll[0].Fd = int32(fd)
		_, err := unix.Poll(poll, 0)
		return err
	})
	return poll[0].Revents != 0 || err != nil
}
