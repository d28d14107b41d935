package bufferqdisc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// output wakes this process when one of a buffer's ports holds something: an epoll of the ports' own descriptors, which the Go
// runtime waits for as for any other.
type output struct{ epoll *os.File }

func newOutput(ports []port) (*output, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	for _, p := range ports {
		if err := unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, p.Notice(), &unix.EpollEvent{Events: unix.EPOLLIN}); err != nil {
			unix.Close(fd)
			return nil, fmt.Errorf("epoll of a port: %w", err)
		}
	}
	if err := unix.SetNonblock(fd, true); err != nil { // or the runtime would not wait for it
		unix.Close(fd)
		return nil, err
	}
	return &output{os.NewFile(uintptr(fd), "epoll")}, nil
}

// await returns when there is some, at a time, or with ctx.
func (o *output) await(ctx context.Context, until time.Time) (there bool, err error) {
	raw, err := o.epoll.SyscallConn()
	if err != nil {
		return false, err
	}
	defer context.AfterFunc(ctx, func() { o.epoll.SetReadDeadline(time.Unix(1, 0)) })()
	var failed error
	look := func(fd uintptr) bool {
		var events [1]unix.EpollEvent
		n, err := unix.EpollWait(int(fd), events[:], 0)
		if there = n > 0; err != unix.EINTR {
			failed = err
		}
		return there || failed != nil || ctx.Err() != nil // ReadUntil may have replaced the deadline that ctx has set.
	}
	err = sockets.ReadUntil(o.epoll, until, func() (bool, error) { return true, raw.Read(look) })
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return false, nil
	}
	return there, errors.Join(err, failed)
}

// Packets returns a counter that grows with each packet that a buffer from Setup holds. Unlike Stats, it is cheap
// enough to be polled. It returns 0 while the buffer is not holding.
func Packets(of Buffer) (n uint64) {
	b, ok := of.(*buffer)
	if !ok {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == holding {
		for _, p := range b.ports {
			n += p.Packets()
		}
	}
	return n
}
