package input

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// readAll calls read for one batch at a time, whenever packets are ready, until the socket or file is closed.
func readAll(from syscall.Conn, read func(fd, limit int) (more bool)) {
	raw, err := from.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Read(func(fd uintptr) bool { // Read returns only when from is closed, which is the normal end.
		for read(int(fd), batch) {
		}
		return false
	})
}

// drain reads the packets that are queued now, without waiting for more.
func drain(from syscall.Conn, read func(fd, limit int) bool) error {
	raw, err := from.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { read(int(fd), drainLimit) })
}

// readPackets passes up to limit packets from a non-blocking descriptor to take, and reports whether there may be more.
func readPackets(fd, limit int, buf []byte, take func([]byte)) (more bool) {
	for range limit {
		n, err := unix.Read(fd, buf)
		switch {
		case err == unix.EINTR: // Read again.
		case err != nil: // EAGAIN, or the device is gone, which the next poll reports
			return false
		default:
			take(buf[:n])
		}
	}
	return true
}
