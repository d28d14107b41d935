package primary

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// helloTimeout bounds the wait for the backup's standby.
	helloTimeout = 30 * time.Second
	// captureTimeout bounds a guest's pause (invariant I6).
	captureTimeout = 5 * time.Second
	// QEMU counts as hung after watchdogTicks ticks, which is less than captureTimeout.
	watchdogTick, watchdogTicks = 500 * time.Millisecond, 8
	// commitTimeout bounds the time for which a commit makes no progress. The guest's output stays buffered meanwhile.
	commitTimeout = 3 * time.Second
	// handOverTimeout bounds the time for which a guest that moves waits for the cluster's answer.
	handOverTimeout = 2 * time.Second
	leaveTimeout    = 5 * time.Second
	// dyingSoon is how long the process of a QEMU that has closed its stream may still live.
	dyingSoon = 100 * time.Millisecond
	// restFor is how long a restored guest works off waiting requests before its memory is copied again, which takes a processor.
	restFor = 400 * time.Millisecond
	// keptMost is how many copies of incoming packets the backup may hold before epochs become shorter: its room is limited.
	keptMost = 1024
	// pollDelay is QEMU's own checkpoint timer. It is short: this process decides when an epoch ends.
	pollDelay = 2 * time.Millisecond
	// quietEpoch is the length of an epoch without output from which that timer is slowed down.
	quietEpoch = 200 * time.Millisecond
	// smallCheckpoint is the size, in bytes, below which a slow checkpoint indicates a busy host. A link of 1 Gbit/s
	// carries that much in about one default epoch, even without compression.
	smallCheckpoint = 4 << 20
)

// stream carries checkpoints from QEMU to the backup (protocol.Stream).
type stream struct {
	*guest   // node, log, stats, and the present order
	report   *reporter
	machine  *machine
	network  *network
	input    *inputCopies
	disks    *disks
	degraded *degradation

	notBefore        time.Time   // the next session waits until then, see restFor
	reportingSuspend atomic.Bool // one such report at a time, or an old one could arrive last

	*session // ctx, end, and what the parts share
	progress
}

// progress is how far the stream is in its session. The parts do not see it.
type progress struct {
	watches  sync.WaitGroup
	hasTurn  bool           // it has an entry in node.Copies
	colo     checkpoints    // nil: QEMU is not in its session yet
	watchdog wait.Watchdog  // of the waits for QEMU
	request  <-chan running // gets QEMU's request for the next checkpoint, see awaitRequest

	pace       // the clock and the times of an epoch
	flow       flowControl
	held       bool // the guest stays paused until this epoch is committed
	epoch      uint64
	checkpoint *wire.Checkpoint
	seen       *core.Protection // the newest order that the parts have seen
	confirmed  time.Time        // when the backup was last known to be the guest's backup

	seenRunning bool      // libvirt has reported the guest as running, see pauseReason
	suspended   bool      // the cluster was told that the guest's user has suspended it
	panicked    virt.Info // the guest when its kernel panicked, see endWithPanic
}

// Copy puts QEMU into COLO and sends all of the guest's memory.
func (s *stream) Copy() error {
	defer s.endTurn()
	ctx, limit := limitCopy(s.ctx, s.info.MemoryBytes)
	defer limit.end()
	bandwidth := s.node.SyncBandwidth
	first := &firstCopy{ctx: ctx, sender: s.sender, stats: s.stats, last: lastPartOf(bandwidth)}
	first.flushed = func() {
		limit.progress(first.done, first.total)
		s.input.duringFirstCopy()
	}
	if !s.info.KVM {
		// Under emulation QEMU stops the guest by itself, or when it is told to, soon after all memory
		// has been sent once. With KVM nobody knows when.
		first.ending = s.input.pause
	}
	first.pacer = s.newMemoryPacer()
	client := s.node.Libvirt.Monitor(s.initial.Domain)
	options := colo.Options{CheckpointDelay: pollDelay, MaxBandwidth: bandwidth, OnRunning: first.pacer.running}
	armed, err := colo.Arm(ctx, client, options, first)
	first.pacer.onThrottle(0) // QEMU has lifted the throttle.
	if err != nil {
		s.machine.mayBeInCOLO = true // libvirtd may have been away when QEMU was to leave the session
		return s.rootCause(fmt.Errorf("checkpoints of %s: %w", s.initial.Domain, err))
	}
	s.colo = armed
	s.stats.sync(first.total, first.total)
	if err = first.flush(); err == nil {
		err = s.mayRun()
	}
	if err == nil {
		err = s.colo.Ready()
	}
	if err != nil {
		return s.rootCause(err)
	}
	s.awaitRequest()
	if err := s.sameDevices(); err != nil {
		return s.rootCause(err)
	}
	s.vcpus = findVCPUs(s.info.PID)
	s.clock = protocol.Clock{Epoch: s.initial.Epoch, Most: s.node.QuietEpoch}
	s.clock.Start(time.Now())
	s.watches.Go(s.endWithHang)
	return nil
}

// endWithHang ends the session of a QEMU that takes no part in a checkpoint.
func (s *stream) endWithHang() {
	if s.watchdog.Hangs(s.ctx.Done(), time.Tick(watchdogTick), watchdogTicks) {
		s.end(fmt.Errorf("%w: it has not completed a checkpoint for %v", protocol.ErrHung, watchdogTick*watchdogTicks))
	}
}

var errDevices = errors.New("a device or CPU was attached or detached; restarting the sync")

// sameDevices says that the standby was made for the devices that the guest has now. Before the copy of the memory
// began, which may have taken long, somebody could attach one. From then on QEMU refuses it.
func (s *stream) sameDevices() error {
	now, err := s.node.Libvirt.Inspect(s.ctx, s.initial.Domain)
	if err != nil {
		return err
	}
	was, err := s.info.Devices()
	if err != nil {
		return err
	}
	is, err := now.Devices()
	if err == nil && !slices.Equal(was, is) {
		err = errDevices
	}
	return err
}

// awaitRequest waits in the background for QEMU to request the next checkpoint, which proves that it has resumed the guest. Incoming
// packets wait for that; the commit does not.
func (s *stream) awaitRequest() {
	request, runs := make(chan running, 1), s.input.whenItRuns()
	s.request = request
	s.watches.Go(func() {
		err := s.watchdog.During(func() error { return s.colo.WaitRequest(s.ctx) })
		if err == nil {
			runs()
		}
		request <- running{time.Now(), err}
	})
}

// running says since when the guest runs, as far as this process knows, or why it is not known to.
type running struct {
	since time.Time
	err   error
}

// Run returns when the epoch is over and QEMU is ready for the next checkpoint. The epoch of a suspended guest lasts until it is resumed.
func (s *stream) Run() error {
	if !s.sent.IsZero() {
		s.stats.output(time.Since(s.sent))
		s.sent = time.Time{}
	}
	guest := <-s.request
	err := guest.err
	if err == nil {
		s.begin(guest.since)
		err = s.awaitEnd()
	}
	if err == nil {
		err = s.awaitResumed()
	}
	s.seen = s.Order()
	return s.rootCause(err)
}

// Capture reads the epoch's pages and the device state into memory. QEMU is told to resume the guest while it still sends them, so the
// pause does not wait for the reader. If the rest is never read, the guest runs anyway, and its output stays buffered without a commit.
func (s *stream) Capture(e *protocol.Epoch, stopped func() error) error {
	ctx, cancel := context.WithTimeout(s.ctx, captureTimeout)
	defer cancel()
	s.epoch = e.Number
	s.checkpoint.Reset(e.Number)
	s.sender.Begin(s.checkpoint)
	pausedAt, suspended := time.Time{}, false
	s.asked, s.held = time.Now(), false
	s.colo.SetQuiet(s.sent.IsZero() && s.ran() >= quietEpoch)
	err := s.watchdog.During(func() error {
		state, err := s.colo.CaptureEarly(ctx, func() error { // the guest is paused
			pausedAt = time.Now()
			err := stopped()
			s.checkpoint.DiskWrites = e.DiskWrites
			return err
		}, func() error { // the state of its devices is saved
			if e.Order.Moving { // the guest has run here for the last time, if the backup takes it
				return nil
			}
			s.held = e.Number > 1 && s.flow.holds(s.checkpoint.Pages.Bytes(), s.ran())
			if s.held {
				return nil
			}
			suspended = s.pauseReason() == virt.PausedByUser // it may have been suspended since Run; QEMU forgets that when it resumes
			return s.colo.Resume()
		}, checkpointSink{s.checkpoint})
		if err != nil {
			return err
		}
		s.checkpoint.SetDeviceState(state)
		return nil
	})
	if err == nil && !e.Order.Moving && !s.held {
		s.awaitRequest()
	}
	s.captured = time.Now()
	s.clock.Epoch, s.clock.Budget = e.Order.Epoch, 0
	if s.network.Held() { // only buffered output waits for a checkpoint, and is worth an early one
		s.clock.Budget = float64(e.Order.MaxPause) / 100
	}
	if suspended { // also if the checkpoint has failed since
		s.suspendAgain()
	}
	if err != nil {
		return s.rootCause(err)
	}
	boundary := s.event(trace.Boundary, s.epoch) // written after the pause, to keep that short
	boundary.Time, boundary.Asked, boundary.Queued = pausedAt, s.asked, e.InputQueued
	s.node.Trace.Write(boundary)
	return nil
}

// Commit sends the checkpoint, most of which is on its way already, and waits for the backup.
func (s *stream) Commit(e *protocol.Epoch) error {
	if err := s.disks.queue.sent(e.Number); err != nil { // The queue has its own time limit.
		return s.rootCause(err)
	}
	ctx, cancel := untilStalled(s.ctx, commitTimeout, s.sender.PagesSent)
	defer cancel()
	if err := s.sender.Ship(ctx, s.checkpoint); err != nil {
		return s.rootCause(fmt.Errorf("backup host %s: %w", s.initial.Backup, err))
	}
	var err error
	if e.Answer, err = s.awaitCommit(ctx); err != nil {
		return err
	}
	s.took = time.Since(s.captured)
	s.clock.Small = s.checkpoint.Pages.Bytes() < smallCheckpoint
	s.clock.Costly = (!s.clock.Small && s.took > s.clock.Epoch) || e.Answer.Kept > keptMost
	now := time.Now()
	s.flow.committed(now, s.checkpoint.Pages.Bytes(), s.ran(), now.Sub(s.asked), s.held)
	s.degraded.throttled.Store(s.flow.lasting(now))
	if s.held {
		return s.release()
	}
	return nil
}

// release resumes a guest that flow control has kept paused, unless its user has suspended it meanwhile.
func (s *stream) release() error {
	suspended := s.pauseReason() == virt.PausedByUser
	err := s.colo.Resume()
	if err == nil {
		s.awaitRequest()
	}
	if suspended {
		s.suspendAgain()
	}
	return s.rootCause(err)
}

// Resume resumes a guest whose planned move has failed, unless its user has suspended it.
func (s *stream) Resume() error {
	if err := s.colo.Resume(); err != nil {
		return s.rootCause(err)
	}
	s.awaitRequest()
	if s.suspended {
		s.suspendAgain()
	}
	return nil
}

// Leave takes QEMU out of COLO, whatever ended the session. The guest keeps running.
func (s *stream) Leave() {
	s.end(nil)
	if mutant.Is(mutant.ReleaseOnError) && s.network.Held() {
		_ = s.network.Open()
	}
	if s.colo != nil {
		s.disarm()
	}
	if errors.Is(context.Cause(s.ctx), errPanicked) {
		s.keepMemory()
	}
}

func (s *stream) disarm() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), leaveTimeout)
	defer cancel()
	suspended := s.pauseReason() == virt.PausedByUser
	err := s.colo.Disarm(ctx)
	s.machine.mayBeInCOLO = err != nil
	if err != nil && !errors.Is(err, colo.ErrStays) {
		s.log.Warn("QEMU did not leave its replication session", "err", err)
		s.report.Tell(core.Command{Kind: core.Trouble, Domain: s.initial.Domain, Generation: s.initial.Generation, Cause: "QEMU is not responding, and the guest may be frozen"})
	}
	if suspended {
		s.suspendAgain()
	}
}

// awaitCommit waits for the backup to acknowledge the epoch that was sent last.
func (s *stream) awaitCommit(ctx context.Context) (wire.Committed, error) {
	s.confirmed = time.Now() // an acknowledgement proves only that the backup was alive after this moment
	if mutant.Is(mutant.ReleaseWhenWritten) {
		s.network.releaseAll()
	}
	got, err := s.sender.WaitCommit(ctx)
	if mutant.Is(mutant.IgnoreFailedCommit) {
		return got, nil
	}
	if err == nil && got.Epoch != s.epoch {
		err = fmt.Errorf("it committed epoch %d", got.Epoch)
	}
	if err != nil {
		return got, s.rootCause(fmt.Errorf("backup host %s did not commit epoch %d: %w", s.initial.Backup, s.epoch, err))
	}
	s.node.Trace.Write(s.event(trace.Acked, s.epoch))
	return got, nil
}

const (
	// confirmedFor is how long a backup's sign of life counts: until shortly before anybody may be declared dead.
	confirmedFor = lease.LeastSilence - 20*time.Millisecond
	// closeDelay is how much later than its last data the end of a connection may arrive. It is less
	// than a backup takes to restore the guest.
	closeDelay = 10 * time.Millisecond
)

// releaseDeadline returns until when committed output may be released. After a late commit, or a pause of this process, the backup may
// have taken the guest over, and output from here would mix with the guest's there (invariant I2). So unless the backup has just
// answered, this checks that it has not closed the connection, as it does when it takes over. After a silence that is long enough for
// a failover, the managers must also confirm the owner. A gap of one network delay remains.
func (s *stream) releaseDeadline(ctx context.Context, expired bool) (until time.Time, err error) {
	if mutant.Is(mutant.IgnoreFailedCommit) {
		return time.Now().Add(time.Hour), nil
	}
	silent := time.Since(s.confirmed)
	if !expired && silent < confirmedFor-closeDelay {
		return s.confirmed.Add(confirmedFor), nil
	}
	if silent >= cmp.Or(s.node.Patience, commitTimeout) && !s.isOurs(ctx) {
		return until, fmt.Errorf("the commit from backup host %s was %v late, and the managers have not confirmed who owns the guest", s.initial.Backup, silent.Round(time.Millisecond))
	}
	if err := wait.Sleep(ctx, closeDelay); err != nil {
		return until, err
	}
	now := time.Now()
	if transport.ClosedByPeer(s.conn) {
		return until, fmt.Errorf("backup host %s disconnected after its commit %v ago", s.initial.Backup, time.Since(s.confirmed).Round(time.Millisecond))
	}
	s.confirmed = now
	return now.Add(closeDelay), nil
}
