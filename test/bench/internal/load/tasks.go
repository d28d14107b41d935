package load

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
)

// start asks the guest to run a task until ctx ends.
func (c Client) start(ctx context.Context, task string, argument int) (connection, error) {
	conn, err := c.connect(ctx, Port)
	if err == nil {
		_, err = fmt.Fprintln(conn, task, argument)
	}
	return conn, err
}

// count returns how many steps a task has completed.
func (c connection) count() (float64, error) {
	if _, err := c.Write([]byte{0}); err != nil {
		return 0, err
	}
	line, err := c.in.ReadString('\n')
	if err != nil {
		return 0, err
	}
	steps, err := strconv.ParseFloat(strings.TrimSpace(line), 64)
	if err != nil {
		return 0, fmt.Errorf("the guest reports: %s", line)
	}
	return steps, nil
}

// growth returns by how much a counter grows per second while a function runs. It takes the times before the counter
// is read, because hamgr delays only the guest's responses.
func growth(counter func() (float64, error), during func() error) (float64, error) {
	began := time.Now()
	before, err := counter()
	if err != nil {
		return 0, err
	}
	if err := during(); err != nil {
		return 0, err
	}
	elapsed := time.Since(began)
	after, err := counter()
	return (after - before) / elapsed.Seconds(), err
}

// steadyGrowth returns the growth of a counter after a delay.
func (c Client) steadyGrowth(ctx context.Context, delay time.Duration, count func() (float64, error)) (float64, error) {
	if err := wait.Sleep(ctx, delay); err != nil {
		return 0, err
	}
	return growth(count, func() error { return wait.Sleep(ctx, c.Duration) })
}

// Spin keeps some of the guest's CPUs busy while a function runs, and returns their iterations per second.
func (c Client) Spin(ctx context.Context, cpus int, during func() error) (float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.start(ctx, taskSpin, cpus)
	if err != nil {
		return 0, err
	}
	return growth(conn.count, during)
}

// Writes returns how many random blocks of 4 KiB the guest writes per second, 16 at a time and without its page cache.
func (c Client) Writes(ctx context.Context) (float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.start(ctx, taskWrite, 16)
	if err != nil {
		return 0, err
	}
	return c.steadyGrowth(ctx, warmUp, conn.count)
}

// LimitBuffers calls the function of the same name in the guest.
func (c Client) LimitBuffers(ctx context.Context, bytes int) error {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.start(ctx, taskBuffers, bytes)
	if err == nil {
		_, err = conn.count()
	}
	return err
}

// slowStart is the time that a TCP connection gets to open its window.
const slowStart = 3 * time.Second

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
		if err == nil {
			bytes = float64(info.Bytes_acked + info.Bytes_received)
		}
		return err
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
