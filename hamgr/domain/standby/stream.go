package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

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
		return nil, err
	}
	defer theirs.Close()
	const name = "hamgr-standby"
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			// With a smaller buffer, the restore is only slower.
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, streamBuffer)
		})
	}
	if err == nil {
		err = monitor.PassFile(ctx, name, theirs)
	}
	if err == nil {
		err = monitor.Execute(ctx, "migrate-incoming", map[string]string{"uri": "fd:" + name}, nil)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s := &stream{conn: conn, closed: make(chan struct{})}
	go func() {
		defer close(s.closed)
		s.reply, _ = io.ReadAll(s.conn) // An error means that there is no more reply.
	}()
	return s, nil
}

// Preload writes the beginning of the stream that Activate completes. Discard interrupts it, and so does the end of
// Activate's context. After an error the standby exits, because nothing can continue a partial stream.
func (s *Standby) Preload(write func(io.Writer) error) error {
	if err := write(s.stream.conn); err != nil {
		s.stream.conn.Close()
		return fmt.Errorf("preload the standby %s: %w", s.Name, err)
	}
	return nil
}

// write sends the guest's state, and waits until QEMU has closed the socket.
func (s *stream) write(ctx context.Context, state func(io.Writer) error) error {
	defer context.AfterFunc(ctx, func() { s.conn.Close() })()
	err := state(s.conn)
	if err == nil {
		err = s.conn.CloseWrite()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("migration stream: %w", err), s.conn.Close())
	}
	select {
	case <-s.closed:
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
