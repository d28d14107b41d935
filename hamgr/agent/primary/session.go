package primary

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

// session is the replication to one backup host, from the initial sync until an error or a change of hosts. The stream
// creates it and shares it with the parts, which replicate the guest's output, disks and input (see protocol.Part). All
// fields are set by the time their Ready methods are called.
type session struct {
	ctx context.Context // its cause says why the session ended
	end context.CancelCauseFunc

	initial core.Protection // the order at the start; its phase, mode and options may change later
	info    virt.Info
	qemu    *detector.Process  // nil if the process is unknown
	volumes []domainimage.Disk // the guest's writable disks, and in restart mode its NVRAM and TPM state
	memory  uint64             // bytes of memory in the initial sync

	conn     net.Conn
	sender   *wire.Sender
	accepted wire.Accepted

	// confirm returns the time until which committed output may be released. expired means that the previous deadline
	// passed before all output was sent.
	confirm func(ctx context.Context, expired bool) (until time.Time, err error)
}

// rootCause returns the reason why the session ended, if it has, instead of the error that resulted from it. If the
// stream broke off because QEMU is exiting, it returns protocol.ErrDied.
func (s *session) rootCause(err error) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(s.ctx); cause != nil {
		return cause
	}
	if errors.Is(err, colo.ErrTruncated) && exitsWithin(s.ctx, s.qemu, dyingSoon) {
		return protocol.ErrDied
	}
	return err
}

// exited returns a channel that is closed when QEMU exits, or nil if the process is unknown.
func (s *session) exited() <-chan struct{} {
	if s.qemu == nil {
		return nil
	}
	return s.qemu.Ended()
}

func (s *session) event(k trace.Kind, epoch uint64) trace.Event {
	return trace.Event{Kind: k, Domain: s.initial.Domain, Generation: s.initial.Generation, Epoch: epoch}
}
