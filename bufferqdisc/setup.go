package bufferqdisc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/share"
	"github.com/hamgr/hamgr/bufferqdisc/plug"
	"github.com/hamgr/hamgr/bufferqdisc/relay"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Epoch numbers the epochs of one Buffer, from 1. An epoch is the time between two EndEpochs.
type Epoch = uint64

// Stats counts what a buffer did since its Setup.
type Stats = hook.Stats

// Errors of a Buffer, for errors.Is.
var (
	ErrCut         = hook.ErrCut      // nothing passes the tap; Clear opens it
	ErrInTheWay    = hook.ErrInTheWay // somebody else's filter is on the tap
	ErrNotEnded    = hook.ErrNotEnded // that epoch has not ended; nothing was released
	ErrNotReleased = errors.New("the previous epoch has not been released yet")
	ErrLate        = hook.ErrLate   // the time for a release was over; the rest is held
	ErrClosed      = hook.ErrClosed // the buffer was torn down
	ErrLost        = hook.ErrLost   // a device of the buffer is gone or was changed, and packets with it
)

// Buffer holds the output of one guest, of all its NICs together. Its methods may be called from
// any goroutine.
//
// After an error of EndEpoch, of Open, or of a Hold that could not be undone, the buffer holds, but
// ends and releases no epoch until Open succeeds. Every method may be called again after an error.
type Buffer interface {
	// Hold changes from open to holding. After an error the buffer is open as before.
	Hold() error
	// EndEpoch is called while the guest stands still: what it has sent so far belongs to the
	// epoch returned, or to an earlier one. It does not wait for packets that are being released:
	// ErrNotReleased. After an error the checkpoint must not be committed: packets may be lost, or
	// may have passed.
	EndEpoch() (Epoch, error)
	// Release lets go what the guest sent until the end of an epoch, in order, until a time. After
	// ErrLate the rest is held. A relay's deadline is kept by the kernel, whatever becomes of this
	// process. A plug looks at the clock, and then releases by one system call for each NIC.
	Release(e Epoch, until time.Time) error
	// AwaitOutput returns when the guest has sent something in the epoch under way; or at a time, or with ctx: false. It is for one
	// goroutine, and for a buffer that holds, when the epoch before was released.
	AwaitOutput(ctx context.Context, until time.Time) (bool, error)
	// Open lets everything go and holds no more. Only when the cluster allows it.
	Open() error
	// Stats may be called at any time.
	Stats() Stats
	// Teardown is Open, and removes the buffer. Only when the cluster allows it.
	Teardown() error
	// Abandon drops what is held. Nothing passes the taps any more until Clear, even when this
	// process is gone. It may be called at any time, and ends a Release that is under way. After a
	// Teardown it does nothing.
	Abandon() error
	// Leave is for a process that ends. An open buffer is torn down. If the buffer holds, nothing
	// passes the taps until Clear, which lets go what a plug holds.
	Leave() error
}

// Config names what to buffer.
type Config struct {
	Name       string   // the guest, for messages
	Taps       []string // its network devices on this host
	LimitBytes int      // held at most, of all taps; more is dropped and counted. Default 128 MiB; less on a crowded host
	Backend    string   // "relay", "plug", or "": plug where the kernel has it, else relay

	dial  rtnl.Opener  // nil: rtnl.Open
	probe func() error // nil: plug.Probe
	pool  *share.Pool  // nil: heldOutput
}

const defaultLimit = 128 << 20 // 10 Gbit/s for 100 ms

// heldOutput is the memory of all buffers on this host.
var heldOutput = share.NewPool()

// Setup makes a buffer that is open: packets pass as before. When it fails it changes nothing.
// ErrCut: an earlier process has left a buffer on a tap. ErrInTheWay: something else filters what
// a tap receives.
func Setup(c Config) (Buffer, error) {
	b, err := setup(c)
	if err != nil {
		return nil, fmt.Errorf("output buffer of %s: %w", c.Name, err)
	}
	return b, nil
}

func setup(c Config) (*buffer, error) {
	if c.dial == nil {
		c.dial = rtnl.Open
	}
	if c.probe == nil {
		c.probe = plug.Probe
	}
	backend, err := c.backend()
	if err != nil {
		return nil, err
	}
	h, err := c.dial()
	if err != nil {
		return nil, err
	}
	s := cmp.Or(c.pool, heldOutput).Join(cmp.Or(max(c.LimitBytes, 0), defaultLimit))
	return newBuffer(h, s, backend, c.Taps, func(tap string, limit int) (port, error) {
		if backend == "plug" {
			return plug.New(h, tap, limit)
		}
		return relay.New(h, tap, limit)
	})
}

func (c Config) backend() (string, error) {
	switch c.Backend {
	case "":
		if c.probe() == nil {
			return "plug", nil
		}
		return "relay", nil
	case "plug":
		return "plug", c.probe()
	case "relay":
		return "relay", nil
	}
	return "", fmt.Errorf("unknown backend %q; use relay or plug", c.Backend)
}
