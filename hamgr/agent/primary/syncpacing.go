package primary

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// The initial syncs of a host share one bandwidth budget, and yield to the checkpoints of other guests. This file
// connects a session to that budget.

// syncPriority is a protocol.Part. It marks a session's traffic as bulk until the first checkpoint, and reports the
// duration of later commits to the budget.
type syncPriority struct {
	protocol.NoPart
	stream *stream

	baseline syncbudget.Baseline
	captured time.Time // when the current checkpoint was captured
	sent     uint64    // bytes that the session had sent by the previous commit
}

// Ready starts the initial sync.
func (p *syncPriority) Ready(core.Protection) error {
	p.baseline = syncbudget.Baseline{}
	p.stream.setClass(qos.Bulk)
	return nil
}

// Stopping ends the initial sync.
func (p *syncPriority) Stopping(e *protocol.Epoch) {
	if e.Number == 1 {
		p.stream.setClass(qos.Default)
	}
}

// Resumed starts timing the commit.
func (p *syncPriority) Resumed(*protocol.Epoch) { p.captured = time.Now() }

// Committed reports the commit, unless it is the first one, which includes the end of the sync.
func (p *syncPriority) Committed(e *protocol.Epoch) error {
	sent := p.stream.sender.Sent()
	if e.Number > 1 && e.Answer.Epoch == e.Number {
		p.stream.node.SyncBudget.Committed(&p.baseline, time.Since(p.captured), sent-p.sent)
	}
	p.sent = sent
	return nil
}

// setClass sets the traffic class of the connection to the backup host. Replication also works without one.
func (s *stream) setClass(class qos.Class) {
	if err := qos.Set(s.conn, class); err != nil {
		s.log.Debug("could not prioritise the replication traffic", "err", err)
	}
}

// A paused guest must not wait for the budget. However, QEMU answers no queries while it sends the last pass of a
// paused guest. So the guest counts as running only for a short time after QEMU has last confirmed that.
const (
	runningFor        = time.Second
	runningForNearEnd = 100 * time.Millisecond // once the last pass may start at any moment
)

// memoryPacer keeps the initial sync of a guest's memory within the budget.
type memoryPacer struct {
	budget     *syncbudget.Budget
	setClass   func(qos.Class)
	onThrottle func(percent int)

	seenRunning atomic.Pointer[time.Time]
	urgent      bool // the guest may be paused
}

func (s *stream) newMemoryPacer() *memoryPacer {
	logged := false
	p := &memoryPacer{budget: s.node.SyncBudget, setClass: s.setClass}
	p.onThrottle = func(percent int) {
		s.stats.note(func(now *apiv1.Stats) { now.SyncThrottle = percent })
		if percent > 0 && !logged {
			logged = true
			s.log.Warn("throttling the guest until its initial sync is complete; " +
				"it changes memory faster than the sync can send")
		}
	}
	p.running(0)
	return p
}

// running is colo.Options.OnRunning. It may be called concurrently with pace.
func (p *memoryPacer) running(throttlePercent int) {
	p.seenRunning.Store(new(time.Now()))
	p.onThrottle(throttlePercent)
}

// pace charges sent bytes to the budget. It then waits for the budget, but only for as long as the guest is running.
func (p *memoryPacer) pace(ctx context.Context, bytes int, nearEnd bool) error {
	trust := runningFor
	if nearEnd {
		trust = runningForNearEnd
	}
	running := func() time.Duration { return trust - time.Since(*p.seenRunning.Load()) }
	p.setUrgent(running() <= 0)
	if p.urgent {
		p.budget.Charge(bytes)
		return nil
	}
	end := time.Now().Add(p.budget.Reserve(bytes))
	for time.Now().Before(end) && running() > 0 {
		if err := wait.Sleep(ctx, min(time.Until(end), running())); err != nil {
			return err
		}
	}
	return nil
}

func (p *memoryPacer) setUrgent(urgent bool) {
	switch {
	case urgent && !p.urgent:
		p.setClass(qos.Default)
	case !urgent && p.urgent:
		p.setClass(qos.Bulk)
	}
	p.urgent = urgent
}

// mirrorSpeedInterval is how often the speed of the mirror jobs is adjusted.
const mirrorSpeedInterval = 250 * time.Millisecond

// mirrorPacer keeps QEMU's mirror jobs within the budget while they copy whole disks. Making their writes wait would
// also delay the guest's own writes, which use the same socket. So the pacer sets the jobs' speed to an equal share of
// the budget, and charges their traffic afterwards. The zero value is ready to use.
type mirrorPacer struct {
	updated time.Time
	sent    uint64 // bytes that the session had sent by then
}

// update must be called repeatedly during the copy.
func (p *mirrorPacer) update(d *disks, c *qmp.Client) {
	elapsed := time.Since(p.updated)
	if elapsed < mirrorSpeedInterval || d.node.SyncBudget == nil {
		return
	}
	share := d.node.SyncBudget.Rate() / uint64(max(len(d.node.Copies), 1))
	sent := d.session.sender.Sent()
	if !p.updated.IsZero() { // Any traffic beyond the share consists of the guest's own writes.
		d.node.SyncBudget.Charge(int(min(float64(sent-p.sent), float64(share)*elapsed.Seconds())))
	}
	p.updated, p.sent = time.Now(), sent
	if err := mirror.SetSpeed(d.session.ctx, c, share); err != nil {
		d.log.Debug("could not adjust the speed of the disk sync", "err", err)
	}
}
