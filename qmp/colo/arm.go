package colo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
	"golang.org/x/sys/unix"
)

// ErrUnsupported: this QEMU does not do COLO. Probe says more, and what to do about it.
var ErrUnsupported = errors.New("colo: this QEMU does not support COLO")

// Options tune a session; zero values take the defaults given.
type Options struct {
	CheckpointDelay time.Duration // QEMU's own timer between checkpoints, in whole ms; default 1 ms
	MaxBandwidth    uint64        // of the first copy while the guest runs, bytes a second; default 10 GiB/s
	DowntimeLimit   time.Duration // of the end of the first copy, in whole ms, with KVM; default 300 ms

	// OnRunning is called frequently during the first copy, whenever QEMU confirms that the guest is running. Its
	// argument is the share of the guest's CPU time that QEMU withholds so that the copy converges. It may be nil.
	OnRunning func(throttlePercent int)
	// OnStopping is called before Arm itself stops the guest for the last pass. It may be nil.
	OnStopping func()

	lastPassMost time.Duration // default 5 s
}

func (o *Options) defaults() {
	o.CheckpointDelay = cmp.Or(o.CheckpointDelay, time.Millisecond)
	o.MaxBandwidth = cmp.Or(o.MaxBandwidth, 10<<30)
	o.DowntimeLimit = cmp.Or(o.DowntimeLimit, 300*time.Millisecond)
	o.lastPassMost = cmp.Or(o.lastPassMost, lastPassMost)
}

// disarmTimeout bounds the way back after a failed Arm.
const disarmTimeout = 5 * time.Second

// Arm puts a running QEMU into COLO and reads the first copy of its memory into sink.
// The guest runs during the copy, but for the end of one that would have none, and stands
// still on return, until Ready. After an error the guest runs and COLO is off; if even that
// failed, the error says so.
//
// Errors: ErrUnsupported, ErrNoConvergence, ErrTruncated (QEMU or its guest died), ErrProtocol, the sink's
// own, ctx's cause.
func Arm(ctx context.Context, c *qmp.Client, o Options, sink Sink) (*Session, error) {
	o.defaults()
	v, err := QueryVersion(ctx, c)
	if err != nil {
		return nil, err
	}
	if now, err := queryStatus(ctx, c); err != nil {
		return nil, err
	} else if now.run != "running" { // a session would make it run
		return nil, fmt.Errorf("colo: the guest is %q; only a running one can be checkpointed, resume it first", now.run)
	}
	kvm, err := migrate.HasKVM(ctx, c)
	if err != nil {
		return nil, err
	}
	if !kvm {
		o.DowntimeLimit = withoutKVM
	}
	if err := enable(ctx, c, v, o); err != nil {
		return nil, err
	}
	if err = describe(ctx, c, false); err == nil {
		err = stopAtPanic(ctx, c, false)
	}
	if err == nil {
		err = forgetSnapshot(ctx, c)
	}
	var conn net.Conn
	if err == nil {
		conn, err = beginCopy(ctx, c)
	}
	if err != nil {
		return nil, joinCleanup(err, recoverFrom(ctx, c))
	}
	s := &Session{client: c, conn: conn, in: newReader(conn, sink)}
	s.timer.client, s.timer.normal = c, o.CheckpointDelay
	if err := s.firstCopy(ctx, v, o); err != nil {
		conn.Close()
		return nil, joinCleanup(err, recoverFrom(ctx, c))
	}
	return s, nil
}

// withoutKVM is the downtime limit under emulation: QEMU then takes stock of dirty pages only when it has
// sent all that it knew of. Otherwise (migration/ram.c, seen in 11.1.3) it may clear the
// dirty bits of pages that it has yet to send and, finding no other page, leave the
// emulated CPU's TLB as it is: later writes to them are in no checkpoint. The price: the
// copy ends by itself only if the guest wrote nothing during a pass (endCopy); before 11.1
// after the first one, and all that the guest wrote meanwhile is sent while it stands.
const withoutKVM = 0

func recoverFrom(ctx context.Context, c *qmp.Client) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), disarmTimeout)
	defer cancel()
	return Recover(ctx, c)
}

// fdName is what QEMU knows its end of the socket pair by until the migration takes it.
const fdName = "hamgr-colo"

// beginCopy starts the migration into one end of a socket pair; passing the file spares
// QEMU's sandbox (sVirt, mount namespace) a path. The other end is returned.
func beginCopy(ctx context.Context, c *qmp.Client) (net.Conn, error) {
	conn, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	if err := migrate.Into(ctx, c, fdName, theirs); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// forgetSnapshot: once QEMU (seen in 11.1.4) has saved its guest into an image, it keeps the description of the devices, adds to it
// at each checkpoint whatever describe has said, and sends it where none is expected. It drops that at the end of any migration: this
// one ends with its first octet. A QEMU that has done nothing of the kind yet is spared it.
func forgetSnapshot(ctx context.Context, c *qmp.Client) error {
	before, err := queryStatus(ctx, c)
	if err != nil || before.Status == "" || before.Status == "none" {
		return err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	err = errors.Join(ours.CloseRead(), migrate.Into(ctx, c, fdName, theirs))
	theirs.Close()
	if err != nil {
		return err
	}
	return awaitHangup(ctx, ours)
}

// awaitHangup waits until QEMU has closed its end, the last thing in a migration. That it has failed is said earlier, and the next one
// would meet what is left of it: QEMU dies of that.
func awaitHangup(ctx context.Context, c *net.UnixConn) error {
	f, err := c.File()
	if err != nil {
		return err
	}
	defer f.Close()
	for is := []unix.PollFd{{Fd: int32(f.Fd())}}; is[0].Revents&unix.POLLHUP == 0; { // a hangup needs no asking for
		if _, err := unix.Poll(is, 10); err != nil && err != unix.EINTR {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("colo: QEMU did not release its last snapshot: %w", context.Cause(ctx))
		}
	}
	return nil
}

// sendBuffer lets QEMU write most checkpoints without waiting for this side to wake up.
const sendBuffer = 4 << 20

func socketPair() (*net.UnixConn, *os.File, error) {
	conn, theirs, err := qmp.SocketPair()
	if err != nil {
		return nil, nil, err
	}
	// Past the system's limit takes a privilege; without it the limit has to do.
	fd := int(theirs.Fd())
	if syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUFFORCE, sendBuffer) != nil {
		syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, sendBuffer)
	}
	return conn, theirs, nil
}
