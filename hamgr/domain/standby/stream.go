package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/qmp"
)

// streamBuffer is the size of the socket's send buffer. It holds a whole restore stream (about 600 KiB, because the
// guest's memory is not in it), so that QEMU never waits for this process to be scheduled.
const streamBuffer = 1 << 20

// stream is the socket from which a standby's QEMU reads its state. QEMU exits if the socket closes earlier, so a
// standby never outlives the daemon that started it.
type stream struct {
	conn   *net.UnixConn
	closed chan struct{} // closed when QEMU closes its end: the guest runs, or QEMU is about to exit
	reply  []byte        // all that QEMU has written, for colo.Runs; valid once closed is closed
}

// listen connects a new stream to a QEMU that was started with "-incoming defer".
func listen(ctx context.Context, monitor *qmp.Client) (*stream, error) {
	conn, theirs, err := qmp.SocketPair()
	if err != nil {
		return nil, fmt.Errorf("create the socket for the guest's state: %w", err)
	}
	defer theirs.Close()
	enlargeSendBuffer(conn)
	if err := acceptState(ctx, monitor, theirs); err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	s := &stream{conn: conn, closed: make(chan struct{})}
	go func() {
		defer close(s.closed)
		s.reply, _ = io.ReadAll(s.conn) // An error means that there is no more reply.
	}()
	return s, nil
}

// enlargeSendBuffer ignores errors, because with a smaller buffer the restore is only slower.
func enlargeSendBuffer(conn *net.UnixConn) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, streamBuffer)
	})
}

// acceptState makes QEMU read its state from a socket.
func acceptState(ctx context.Context, monitor *qmp.Client, socket *os.File) error {
	const name = "hamgr-standby"
	if err := monitor.PassFile(ctx, name, socket); err != nil {
		return fmt.Errorf("pass the socket for the guest's state to QEMU: %w", err)
	}
	if err := monitor.Execute(ctx, "migrate-incoming", map[string]string{"uri": "fd:" + name}, nil); err != nil {
		return fmt.Errorf("make QEMU wait for the guest's state: %w", err)
	}
	return nil
}

// write sends the guest's state, and waits until QEMU has closed the socket.
func (s *stream) write(ctx context.Context, state func(io.Writer) error) error {
	defer context.AfterFunc(ctx, func() { s.conn.Close() })()
	if err := state(s.conn); err != nil {
		return errors.Join(fmt.Errorf("write the migration stream: %w", err), s.conn.Close())
	}
	if err := s.conn.CloseWrite(); err != nil {
		return errors.Join(fmt.Errorf("end the migration stream: %w", err), s.conn.Close())
	}

	select {
	case <-s.closed:
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
