package primary

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

// session is the replication to one backup, under one generation. The stream makes it and hands it to the parts. It is complete
// when their Ready is called.
type session struct {
	ctx context.Context // its cause says why the session ended
	end context.CancelCauseFunc

	initial core.Protection // the order at the beginning; phase, mode and core.Options may change
	info    domain.Info
	qemu    *detector.Process // nil: the process is not known
	volumes []domain.Disk     // the guest's writable disks; in mode restart also its NVRAM and TPM state
	memory  uint64            // bytes of memory in the first copy

	conn     net.Conn
	sender   *wire.Sender
	accepted wire.Accepted

	// confirm returns until when committed output may be released. expired: the last deadline has passed before all output was sent.
	confirm func(ctx context.Context, expired bool) (until time.Time, err error)
}

// rootCause returns the reason for which the session has ended, if it has, instead of the error that followed from that. A stream that
// broke off because QEMU exits is reported as the end of QEMU.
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

// exited is closed when QEMU has ended; nil if its process is not known.
func (s *session) exited() <-chan struct{} {
	if s.qemu == nil {
		return nil
	}
	return s.qemu.Ended()
}

func (s *session) event(k trace.Kind, epoch uint64) trace.Event {
	return trace.Event{Kind: k, Domain: s.initial.Domain, Generation: s.initial.Generation, Epoch: epoch}
}
