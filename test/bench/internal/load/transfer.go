package load

import (
	"context"
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// slowStart is the time that a TCP connection gets to open its window. CUBIC has needed 4 s with a protected guest.
const slowStart = 5 * time.Second

// Download returns the bytes per second that one connection receives from the guest.
func (c Client) Download(ctx context.Context) (float64, error) {
	return c.transfer(ctx, taskSend, net.Conn.Read)
}

// Upload returns the bytes per second that the guest acknowledges on one connection.
func (c Client) Upload(ctx context.Context) (float64, error) {
	return c.transfer(ctx, taskReceive, net.Conn.Write)
}

func (c Client) transfer(ctx context.Context, task string, move func(net.Conn, []byte) (int, error)) (float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.start(ctx, task, 0)
	if err != nil {
		return 0, err
	}
	// Unsent data is dropped at the end, so that it cannot disturb the next measurement. The congestion control is
	// Linux's default, whatever this machine uses.
	err = conn.control(func(fd int) error {
		return errors.Join(unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
			unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic"))
	})
	if err != nil {
		return 0, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	go func() { fail(stream(conn, move)) }()
	return c.steadyGrowth(ctx, slowStart, conn.transferred)
}

// transferred returns the bytes that have arrived at either end.
func (c connection) transferred() (bytes float64, err error) {
	err = c.control(func(fd int) error {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return err
		}
		bytes = float64(info.Bytes_acked + info.Bytes_received)
		return nil
	})
	return bytes, err
}

func (c connection) control(f func(fd int) error) error {
	raw, err := c.Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	if failed := raw.Control(func(fd uintptr) { err = f(int(fd)) }); failed != nil {
		return failed
	}
	return err
}
