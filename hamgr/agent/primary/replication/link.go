package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/trace"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// helloTimeout limits the wait for the backup host to accept a session, in addition to its time for
	// allocating memory and for deleting an old copy of the disks.
	helloTimeout = virt.StartTimeout + 10*time.Second
	// exitDelay is how long the process of a QEMU that has closed its stream may still exist.
	exitDelay = 100 * time.Millisecond
	// longDrain is the time from which the disk writes in flight are a cause of a late commit.
	longDrain = time.Second / 3
)

// link is a session's connection to the backup host, together with the context and the goroutines that end with it.
type link struct {
	lifetime context.Context         // outlasts the session; for cleaning up
	ctx      context.Context         // its cause says why the session ended
	abort    context.CancelCauseFunc // ends the session; any goroutine may call it
	workers  sync.WaitGroup          // goroutines that return when ctx ends
	node     *node.Node
	log      *slog.Logger
	policy   core.Protection // at the start; the hosts and the generation never change within a session

	flushImage func(path string) error
	meter      *linkMeter

	// Session.Connect sets these, and they are constant afterwards.
	info     virt.Info
	qemu     *detector.Process // nil if the process is unknown
	conn     net.Conn
	sender   *wire.Sender
	hello    wire.Hello
	accepted wire.Accepted

	changed atomic.Pointer[libvirtxml.Domain] // the guest's latest live definition; nil if only info is known
	unsent  atomic.Int64                      // the bytes of disk writes that the latest checkpoint had to send

	hasTurn   bool // the session holds one of the host's slots for initial syncs
	ownership protocol.Ownership
}

func newLink(lifetime context.Context, n *node.Node, log *slog.Logger, p core.Protection) *link {
	l := &link{lifetime: lifetime, node: n, log: log, policy: p, flushImage: flushImage, meter: newLinkMeter()}
	l.ctx, l.abort = context.WithCancelCause(lifetime)
	return l
}

// dial connects to the backup host, and waits until it has accepted the session. It adds the guest to the greeting.
func (l *link) dial(hello wire.Hello) (err error) {
	state := l.node.Cluster.State()
	l.conn, err = l.node.Endpoint.Dial(l.ctx, transport.Checkpoint, state.Nodes[l.policy.Backup].Addr)
	if err != nil {
		return err
	}

	l.sender = wire.NewSender(l.conn)
	l.workers.Go(func() { l.meter.run(l.ctx, l.conn) })
	hello.Primary, hello.Generation, hello.RaftIndex = l.policy.Primary, l.policy.Generation, state.Index
	hello.Domain, hello.UUID, hello.DomainXML = l.info.Name, l.info.UUID, l.info.XML
	hello.QEMUVersion, hello.MemoryBytes = l.info.QEMUVersion, l.info.MemoryBytes
	l.hello = hello
	_, remove := node.DiskTime(hello.Disks)
	ctx, cancel := context.WithTimeout(l.ctx, helloTimeout+hello.AllocationTime()+remove)
	defer cancel()
	if l.accepted, err = l.sender.Hello(ctx, hello); err != nil {
		return err
	}

	var cache uint64
	if !hello.Boot {
		cache = min(l.node.DeltaCache, l.info.MemoryBytes/8)
	}
	return l.sender.Compact(cache)
}

// awaitCommit waits for the backup host to acknowledge the checkpoint that was sent last.
func (l *link) awaitCommit(c *wire.Checkpoint, epoch uint64) (wire.Committed, error) {
	got, err := l.sender.WaitCommit(l.ctx)
	l.ownership.Acknowledged(c.Ending(), time.Now()) // An error ends the session.
	if mutant.Is(mutant.IgnoreFailedCommit) {
		return got, nil
	}
	if refused, ok := errors.AsType[*wire.RefusedError](err); ok && refused.Code == wire.CodeTooLarge {
		l.abort(refused)
	}
	if err != nil {
		return got, fmt.Errorf("backup host %s did not commit epoch %d: %w", l.policy.Backup, epoch, err)
	}
	if got.Epoch != epoch {
		return got, fmt.Errorf("backup host %s did not commit epoch %d: it committed epoch %d",
			l.policy.Backup, epoch, got.Epoch)
	}
	l.node.Trace.Write(l.event(trace.Acked, epoch))
	return got, nil
}

// recentlyConfirmed reports whether the last acknowledgement still leaves time to release output.
func (l *link) recentlyConfirmed() bool { return l.ownership.IsRecent(time.Now()) }

// tooSlow is the error at the delay limit. stall names the storage that has contributed to the delay, or is "".
func (l *link) tooSlow(stall string) error {
	if stall != "" {
		return fmt.Errorf("%w: it had to wait %v because %s", pacing.ErrTooSlow, pacing.MaxDelay, stall)
	}
	advice := adviceFor(sockets.TCPInfo(l.conn), l.meter.loss())
	if unsent := l.unsent.Load(); float64(unsent) > l.meter.lastRate()*longDrain.Seconds() {
		advice += fmt.Sprintf("; a checkpoint had to send %.1f MiB of disk writes, which restart mode avoids",
			float64(unsent)/(1<<20))
	}
	return fmt.Errorf("%w: no reply came within %v from backup host %s; %s",
		pacing.ErrTooSlow, pacing.MaxDelay, l.policy.Backup, advice)
}

func (l *link) backupHost() hosts.Host {
	return l.node.Host(l.node.Cluster.State().Nodes[l.policy.Backup])
}

// command returns a command that is valid only in the session's generation.
func (l *link) command(kind core.Kind, cause string) core.Command {
	return core.Command{Kind: kind, Domain: l.policy.Domain, Generation: l.policy.Generation, Cause: cause}
}

// rootCause returns the reason why the session ended, if it has, instead of the error that resulted from it. If the
// stream broke off because QEMU is exiting, it returns protocol.ErrDied.
func (l *link) rootCause(err error) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(l.ctx); cause != nil {
		return cause
	}
	if (sourceClosed(err) || l.qemu != nil && l.qemu.Exiting()) && guestwatch.ExitsWithin(l.ctx, l.qemu, exitDelay) {
		return protocol.ErrDied
	}
	return err
}

func (l *link) event(k trace.Kind, epoch uint64) trace.Event {
	return trace.Event{Kind: k, Domain: l.policy.Domain, Generation: l.policy.Generation, Epoch: epoch}
}

// setClass sets the traffic class of the connection to the backup host. Replication also works without one.
func (l *link) setClass(class qos.Class) {
	if err := qos.Set(l.conn, class); err != nil {
		l.log.Debug("could not prioritise the replication traffic", "err", err)
	}
}

func (l *link) close() {
	l.abort(nil)
	l.endTurn()
	if l.sender != nil {
		l.sender.Close()
	}
	l.workers.Wait()
}
