package primary

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/guestwatch"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// reporter sends a primary's commands to the cluster.
type reporter struct {
	lifetime context.Context
	endJob   context.CancelFunc // cancels lifetime
	node     *node.Node
	log      *slog.Logger
	events   *guestwatch.EventLog
	order    func() *core.Protection
	silence  func(generation uint64) // blocks the guest's output for the rest of that generation

	mu      sync.Mutex // guards closed
	closed  bool
	senders sync.WaitGroup
}

// fenceIfPromised blocks the guest's output if the command promises that the guest sends nothing. It must precede the
// command, because another host may run the guest once the command is accepted.
func (r *reporter) fenceIfPromised(c core.Command) {
	if c.CannotEmit || c.Stopped {
		r.silence(c.Generation)
	}
}

// recordImagesTimeout is how long the report of a shutdown waits for storage that hangs.
const recordImagesTimeout = 3 * time.Second

// recordImages must precede a ShutDown command. Once that is accepted, the user may replace the guest's storage.
func (r *reporter) recordImages(c core.Command) {
	if c.Kind != core.ShutDown {
		return
	}
	ctx, cancel := context.WithTimeout(r.lifetime, recordImagesTimeout)
	defer cancel()
	_ = image.RecordShutdown(ctx, r.node.Libvirt, c.Domain) // The next regular check of the disks tries again.
}

// withShutdownCause adds libvirt's reason to a ShutDown command, and converts the command to a form that all nodes
// understand.
func (r *reporter) withShutdownCause(c core.Command) core.Command {
	if c.Kind != core.ShutDown {
		return c
	}
	s, history := r.node.Cluster.State(), r.events.History()
	power := s.Protections[c.Domain].Power
	c.KeepsReboot = power.Pending() && power.Reboot && history.PoweredOff()
	if revert, _ := image.PendingRevert(r.node.Libvirt, c.Domain); revert != nil && s.Level() >= core.OwnImagesLevel {
		c.Reverts = s.Protections[c.Domain].Phase == core.Solo // A start that fails afterwards raises its alarm.
	}
	return s.AfterShutDown(history.Explain(c))
}

func (r *reporter) Propose(c core.Command) error {
	r.fenceIfPromised(c)
	if c.Stopped {
		if err := r.node.Changes.Copied(*r.order()); err != nil {
			r.log.Warn("without the cluster, this host might start a guest that is running elsewhere", "err", err)
		}
	}
	r.recordImages(c)
	err := r.node.Propose(r.lifetime, r.withShutdownCause(c))
	if err != nil && !core.Refused(err) {
		r.log.Warn("the managers have not decided; retrying", "command", c.Kind, "err", err)
	}
	return err
}

func (r *reporter) Report(c core.Command, done func()) { r.tellThen(c, done) }

// tellThen proposes a command in the background until the managers respond, and then calls answered, if it is set.
func (r *reporter) tellThen(c core.Command, answered func()) *answer {
	a := &answer{}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return a
	}
	r.senders.Go(func() {
		if answered != nil {
			defer answered()
		}
		r.fenceIfPromised(c)
		r.recordImages(c)
		if err := r.node.Tell(r.lifetime, r.withShutdownCause(c)); core.Refused(err) {
			a.refused.Store(&err)
		}
	})
	return a
}

// stopReporting rejects further commands, cancels the job's context, and waits for the commands in flight.
func (r *reporter) stopReporting() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.endJob()
	r.senders.Wait()
}

// answer is the managers' response to a command. It implements protocol.Answer.
type answer struct{ refused atomic.Pointer[error] }

func (a *answer) Refused() error { return *cmp.Or(a.refused.Load(), new(error)) }
