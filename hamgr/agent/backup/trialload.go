package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/qemuversion"
	"github.com/hamgr/hamgr/storage/wire"
)

// A standby loads the guest's device state only during a failover, which is too late to learn that it cannot. So if it
// has a newer QEMU than the guest, the backup host first restores a checkpoint in an isolated copy, as a rehearsal
// does. Checkpoints continue meanwhile, but their commits are marked as unproven, and the primary does not report the
// guest as protected.

// trialLoadTimeout bounds a trial load, including its wait for other trial loads and rehearsals.
const trialLoadTimeout = 30 * time.Minute

// trialLoad tracks the trial load of one replica. Only the goroutine of the replica's connection uses it.
type trialLoad struct {
	pending bool       // the standby has a newer QEMU than the guest, and no trial has passed yet
	result  chan error // nil until the trial has started
}

// advance is called after each commit. It starts run in the background the first time, and later returns its error.
// It never waits.
func (t *trialLoad) advance(start func(func()), run func() error) error {
	if !t.pending {
		return nil
	}
	if t.result == nil {
		t.result = make(chan error, 1)
		start(func() { t.result <- run() })
	}
	select {
	case err := <-t.result:
		t.pending = err != nil
		return err
	default:
		return nil
	}
}

// planTrialLoad decides whether the standby that has just started needs a trial load.
func (p *memoryReplica) planTrialLoad() error {
	here, guest := p.domain.QEMUVersion, p.hello.QEMUVersion
	p.trialLoad.pending = qemuversion.Newer(here, guest)
	return qemuversion.CheckPrimary(here, guest, p.hello.AwaitsTrial)
}

// advanceTrialLoad refuses the guest if its trial load has failed. The trial needs a snapshot of the disks, so it
// starts only after a resync has been merged into them.
func (p *memoryReplica) advanceTrialLoad() error {
	if merged, _ := p.disks.Merged(); !merged { // a failure of the disks is reported by the next commit
		return nil
	}
	err := p.trialLoad.advance(p.set.work.Go, p.runTrialLoad)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("QEMU %s on %s did not pass a trial load of the guest, which runs on QEMU %s: %w",
		p.domain.QEMUVersion, p.set.node.Name, p.hello.QEMUVersion, err)
	_ = p.receiver.Refuse(&wire.RefusedError{Code: wire.CodeStandby, Text: err.Error()})
	return err
}

// runTrialLoad restores the last checkpoint in an isolated copy, and verifies that the copy keeps running.
func (p *memoryReplica) runTrialLoad() error {
	ctx, cancel := context.WithTimeout(p.ctx, trialLoadTimeout)
	defer cancel()
	started := time.Now()
	var guest core.Protection
	guest.Domain, guest.Generation, guest.Memory = p.hello.Domain, p.hello.Generation, p.hello.MemoryBytes
	var result apiv1.Rehearsal
	if err := p.set.Rehearse(ctx, guest, 0, &result); err != nil {
		return err
	}
	if result.Failed != "" {
		return errors.New(result.Failed)
	}
	// The copy ran the installed QEMU, which proves nothing about a standby that predates an update.
	if replaced, _ := qemuversion.Replaced(p.domain.PID); replaced {
		return errors.New("QEMU was updated again during the sync")
	}
	p.log.Info("a newer QEMU has loaded the guest's checkpoint",
		"from", p.hello.QEMUVersion, "to", p.domain.QEMUVersion, "took", time.Since(started))
	return nil
}

// awaitRehearsalSlot waits until no other rehearsal or trial load runs on this host, because all of them use the same
// domain name and directories.
func (b *Backups) awaitRehearsalSlot(ctx context.Context) (release func(), err error) {
	select {
	case b.rehearsing <- struct{}{}:
		return func() { <-b.rehearsing }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another rehearsal to end: %w", context.Cause(ctx))
	}
}
