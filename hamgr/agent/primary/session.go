package primary

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
	"libvirt.org/go/libvirtxml"
)

// session is one stretch of checkpoints to one backup, under one generation. Connect makes it anew.
type session struct {
	ctx     context.Context // of the session; its cause says why it ended
	end     context.CancelCauseFunc
	watches sync.WaitGroup

	order    core.Protection // as it was at the beginning; phase, mode and core.Options may change
	info     domain.Info
	panicked domain.Info // when its kernel has, see endWithPanic
	disks    []domain.Disk
	conn     net.Conn
	sender   *wire.Sender
	accepted wire.Accepted
	colo     checkpoints // nil: QEMU is not in its session yet
	qemu     watchdog
	copying  bool // it has its turn: an entry in node.Copies

	checkpoint *wire.Checkpoint
	epoch      uint64
	pace
	seen      *core.Protection // the newest order of which the parts have heard
	request   <-chan running   // QEMU has asked for the next one, see awaitRequest
	kept      wire.Committed   // by the backup, with the last commit
	heard     bool             // libvirt has heard that the guest runs, see pausedFor
	suspended bool             // the cluster was told that the guest stands still by its user's wish
	confirmed time.Time        // when the backup was known to be the guest's backup last
	copied    uint64           // bytes of the guest's memory that the backup is sent first

	confirm func(ctx context.Context, look bool) (until time.Time, err error) // see stillBackup
}

// checkpoints is QEMU in its session: a *colo.Session.
type checkpoints interface {
	Ready() error
	WaitRequest(ctx context.Context) error
	CaptureEarly(ctx context.Context, stopped, saved func() error, sink colo.Sink) ([]byte, error)
	Resume() error
	Disarm(ctx context.Context) error
}

// Connect has the backup prepare a standby.
func (s *stream) Connect(o core.Protection) error {
	if err := s.connect(o, guestxml.Problems); err != nil {
		return err
	}
	s.copied, s.confirm = s.info.MemoryBytes, s.stillBackup
	s.watches.Go(s.endWithPanic)
	s.watches.Go(s.tellChanges)
	return nil
}

// connect is for a guest that has none of these problems.
func (s *stream) connect(o core.Protection, problems func(*libvirtxml.Domain) []string) error {
	j := s.job
	j.stats.session(true)
	s.session = session{order: o, checkpoint: wire.NewCheckpoint(), suspended: o.Suspended, seen: j.Order()}
	s.ctx, s.end = context.WithCancelCause(j.ctx)
	s.watches.Go(s.endWithGeneration)
	if err := node.Sleep(s.ctx, time.Until(s.rested)); err != nil {
		return s.why(err)
	}
	var err error
	if s.info, err = j.node.Libvirt.Lookup(s.ctx, o.Domain); err != nil {
		return s.why(err)
	}
	if list := problems(s.info.Domain); len(list) > 0 { // somebody has changed it since hamgr protect
		return fmt.Errorf("%s cannot be protected as it is now: %s", o.Domain, strings.Join(list, "; "))
	}
	last := domain.LastRun{Host: o.Primary, UUID: o.UUID, Generation: o.Generation}
	if g, err := j.node.Libvirt.LookAtDisks(s.ctx, o.Domain, last, j.node.Name, false); err == nil && g.RunsOlder() { // its replica would take the place of the newest ones
		return fmt.Errorf("%s goes back in time: %s; %s, or run hamgr unprotect, and hamgr protect --lose-newer-writes", o.Domain, g.Problem(), g.Advice())
	}
	s.pausedFor()
	if err := j.machine.watchQEMU(s.info.PID); err != nil {
		return err
	}
	s.watches.Go(s.endWithQEMU)
	s.watches.Go(s.endWithDisk)
	if err := s.awaitTurn(); err != nil {
		return err
	}
	if err := s.findDisks(); err != nil {
		return s.why(err)
	}
	if o.Mode == core.ModeRestart { // what the guest keeps beside its disks is copied as they are
		list, err := j.node.Libvirt.Beside(s.ctx, s.info)
		if err != nil {
			return s.why(err)
		}
		s.disks = append(s.disks, list...)
	}
	if err := j.network.begin(node.Taps(s.info.NICs)); err != nil {
		return s.why(err)
	}
	j.machine.freeQEMU(s.ctx, false)
	if err := errors.Join(j.node.Notes.Primary(o), j.node.Changes.Copied(o)); err != nil {
		return err
	}
	if err := s.dial(); err != nil {
		return s.why(fmt.Errorf("backup %s: %w", o.Backup, err))
	}
	return nil
}

// findDisks has an overlay over each disk on shared storage, so that a backup needs no copy of the whole disk.
func (s *stream) findDisks() (err error) {
	host, o := s.job.node.Libvirt, s.order
	if s.disks, err = host.Disks(s.ctx, s.info); err != nil || o.CopyShared || !slices.ContainsFunc(s.disks, domain.Disk.TakesOverlay) {
		return err
	}
	dir := filepath.Join(s.job.node.DisksOf(o.Domain, o.UUID), strconv.FormatUint(o.Generation, 10))
	if err = host.Overlay(s.ctx, o.Domain, dir, s.disks); err == nil {
		s.info, err = host.Lookup(s.ctx, o.Domain)
	}
	if err == nil {
		s.disks, err = host.Disks(s.ctx, s.info)
	}
	return err
}

// awaitTurn waits until this host has time for one more first copy.
func (s *stream) awaitTurn() error {
	select {
	case s.job.node.Copies <- struct{}{}:
		s.copying = true
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

func (s *stream) endTurn() {
	if s.copying {
		s.copying = false
		<-s.job.node.Copies
	}
}

func (s *stream) dial() (err error) {
	n := s.job.node
	state := n.Cluster.State()
	if s.conn, err = n.Endpoint.Dial(s.ctx, transport.Checkpoint, state.Nodes[s.order.Backup].Addr); err != nil {
		return err
	}
	s.sender = wire.NewSender(s.conn)
	ctx, cancel := context.WithTimeout(s.ctx, helloTimeout)
	defer cancel()
	hello := wire.Hello{
		Domain: s.info.Name, UUID: s.info.UUID, Primary: s.order.Primary, Generation: s.order.Generation,
		RaftIndex: state.Index, DomainXML: s.info.XML, QEMUVersion: s.info.QEMUVersion, MemoryBytes: s.info.MemoryBytes,
		Disks: node.WireDisks(s.disks), Boot: s.order.Mode == core.ModeRestart,
	}
	if len(s.disks) > 0 {
		hello.Session, hello.Known = s.job.disks.marks.known(ctx, &s.job.disks)
	}
	if s.order.Input && !hello.Boot {
		hello.InputNICs = len(s.info.NICs)
	}
	s.accepted, err = s.sender.Hello(ctx, hello)
	return err
}

// endWithGeneration ends a session whose generation is no longer the cluster's.
func (s *stream) endWithGeneration() {
	for {
		now, changed := s.job.current()
		if now == nil || now.Generation != s.order.Generation {
			s.end(fmt.Errorf("generation %d of %s is over", s.order.Generation, s.order.Domain))
			return
		}
		select {
		case <-s.ctx.Done():
			return
		case <-changed:
		}
	}
}

// endWithQEMU ends a session at once when QEMU has died; QEMU's monitor may take longer to notice.
func (s *stream) endWithQEMU() {
	select {
	case <-s.ctx.Done():
	case <-s.job.machine.exited():
		if !s.job.machine.left() { // else there may be something left to commit
			s.end(protocol.ErrDied)
		}
	}
}

// HandOver asks the cluster until it answers, while the guest stands still.
func (s *stream) HandOver(c core.Command) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), handOverTimeout)
	defer cancel()
	err := s.job.node.Tell(ctx, c)
	if err != nil {
		s.job.log.Warn("the guest could not be handed over, it runs on here", "err", err)
	}
	return err
}

// Hangs says that QEMU may be in its session still.
func (s *stream) Hangs() bool {
	return s.job.machine.stuck
}

// Close hangs up, and waits for all that the session has begun.
func (s *stream) Close() {
	s.end(nil)
	s.endTurn()
	if s.sender != nil {
		s.sender.Close()
	}
	s.watches.Wait()
	s.vcpus.close()
	s.job.network.taps = nil
	s.job.stats.session(false)
}

// why is the reason for which the session ended, if it has, rather than the error that followed. A
// stream that broke off because QEMU exits is the end of QEMU.
func (s *stream) why(err error) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(s.ctx); cause != nil {
		return cause
	}
	if errors.Is(err, colo.ErrTruncated) && exitsWithin(s.ctx, s.job.machine.qemu, dyingSoon) {
		return protocol.ErrDied
	}
	return err
}

func (s *stream) trace(k trace.Kind) { s.job.node.Trace.Write(s.event(k, time.Time{})) }

func (s *stream) event(k trace.Kind, at time.Time) trace.Event {
	return trace.Event{Time: at, Kind: k, Domain: s.order.Domain, Generation: s.order.Generation, Epoch: s.epoch}
}

// awaitCommit waits for the backup's word that it has an epoch, which was sent.
func (s *stream) awaitCommit(ctx context.Context, epoch uint64) error {
	s.confirmed = time.Now()
	if mutant.Is(mutant.ReleaseWhenWritten) {
		s.job.network.releaseAll()
	}
	got, err := s.sender.WaitCommit(ctx)
	if mutant.Is(mutant.IgnoreFailedCommit) {
		return nil
	}
	if err == nil && got.Epoch != epoch {
		err = fmt.Errorf("it committed epoch %d", got.Epoch)
	}
	if err != nil {
		return s.why(fmt.Errorf("backup %s did not commit epoch %d: %w", s.order.Backup, epoch, err))
	}
	s.kept = got
	s.trace(trace.Acked)
	return nil
}

const (
	watchdogTick  = 500 * time.Millisecond
	watchdogTicks = 8 // less than captureTimeout
)

// errNoCheckpoint ends the session of a QEMU that does not go on.
var errNoCheckpoint = fmt.Errorf("%w: it has not taken part in a checkpoint for %v", protocol.ErrHung, watchdogTick*watchdogTicks)

// watchdog sees that QEMU goes on while a session waits for it. It counts ticks and does not look at
// a clock: a hamgr that stood still itself has counted none.
type watchdog struct {
	waits atomic.Bool
	turns atomic.Uint64
}

// during marks a wait for QEMU.
func (w *watchdog) during(f func() error) error {
	w.turns.Add(1)
	w.waits.Store(true)
	defer w.waits.Store(false)
	return f()
}

// watch calls hung once when a single wait has lasted for too long. It returns then, or with ctx.
func (w *watchdog) watch(ctx context.Context, hung func()) {
	tick := time.NewTicker(watchdogTick)
	defer tick.Stop()
	last, ticks := uint64(0), 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if turn := w.turns.Load(); !w.waits.Load() || turn != last {
			last, ticks = turn, 0
			continue
		}
		if ticks++; ticks >= watchdogTicks {
			hung()
			return
		}
	}
}
