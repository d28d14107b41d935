package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/qemuversion"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// A standby loads the guest's device state only during a failover, which is too late to learn that it cannot. So the
// backup host restores a checkpoint in an isolated copy, as a rehearsal does, while checkpoints continue.
//
// Usually the trial load runs after the guest is protected, and only a state that QEMU rejects ends the session. If
// there is reason for doubt, because the standby has a newer QEMU or an earlier trial has failed, the trial must pass
// first. Commits are marked as unproven until then, and the primary does not report the guest as protected.

// A routine trial load waits for trialLoadDelay before each attempt. Each interrupted attempt multiplies that by
// trialLoadBackoff, also for the guest's later sessions, because the trial itself may have cost it the replica.
const (
	trialLoadDelay, maxTrialLoadDelay = 10 * time.Second, time.Hour
	trialLoadBackoff                  = 4
)

// trialLoad tracks the trial load of one replica. Only the goroutine of the replica's connection uses it.
type trialLoad struct {
	pending bool       // the guest is not protected until a trial has passed
	routine bool       // a trial is due, but the guest is protected meanwhile
	result  chan error // nil until the trial has started
}

// trialResult is the outcome of a trial load, and what it holds for.
type trialResult struct {
	passed                         bool
	primary, xml, fromQEMU, toQEMU string
}

// advance is called after each commit. It starts run in the background the first time, and later returns its error.
// It never waits.
func (t *trialLoad) advance(start func(func()), run func() error) error {
	if !t.pending && !t.routine {
		return nil
	}
	if t.result == nil {
		t.result = make(chan error, 1)
		start(func() { t.result <- run() })
	}
	select {
	case err := <-t.result:
		t.pending, t.routine = err != nil, false
		return err
	default:
		return nil
	}
}

func (r *replica) trialResult(passed bool) trialResult {
	return trialResult{passed, r.hello.Primary, r.hello.DomainXML, r.hello.QEMUVersion, r.standby.QEMUVersion}
}

// planTrialLoad decides which trial load the standby that has just started needs.
func (r *replica) planTrialLoad() error {
	here, guest := r.standby.QEMUVersion, r.hello.QEMUVersion
	last, _ := r.host.trialLoads.Load(r.hello.UUID)
	r.trialLoad.pending = qemuversion.Newer(here, guest) || last == r.trialResult(false) && r.hello.AwaitsTrial
	r.trialLoad.routine = last != r.trialResult(true)
	return qemuversion.CheckPrimary(here, guest, r.hello.AwaitsTrial)
}

// advanceTrialLoad refuses the guest if its trial load has failed. The trial needs a snapshot of the disks, so it
// starts only after a resync has been merged into them. It also must not take memory that the replica still needs.
func (c *receiver) advanceTrialLoad() error {
	r := c.replica
	if merged, _ := r.disks.Merged(); !merged || r.reserving.Load() { // The next commit reports a failure of the disks.
		return nil
	}

	run := r.runRoutineTrialLoad
	if r.trialLoad.pending {
		run = func() error {
			defer r.host.hurry()()
			return r.runTrialLoad(r.ctx)
		}
	}

	err := r.trialLoad.advance(r.users.Go, run)
	if err == nil {
		return nil
	}

	err = fmt.Errorf("QEMU %s on %s did not pass a trial load of the guest, which runs on QEMU %s: %w",
		r.standby.QEMUVersion, r.node.Name, r.hello.QEMUVersion, err)
	_ = c.wire.Refuse(&wire.RefusedError{Code: wire.CodeStandby, Text: err.Error()})
	return err
}

// runRoutineTrialLoad returns an error only if QEMU has rejected two checkpoints. The first copy may have been killed
// for lack of memory, and a trial that could not run is no reason to give up a replica.
func (r *replica) runRoutineTrialLoad() error {
	attempt := func(ctx context.Context) error { return r.host.recordTrial(r.hello.UUID, r.runTrialLoad(ctx)) }
	for rejected := false; ; {
		if wait.Sleep(r.stream, r.host.trialDelay(r.hello.UUID)) != nil {
			return nil
		}
		switch err := whileQuiet(r.ctx, r.node.Name, r.node.Cluster.State, attempt); {
		case err == nil, errors.Is(err, storage.ErrReplicaEnded):
			return nil
		case errors.Is(err, errNotQuiet):
		case !errors.Is(err, errRejected):
			r.log.Warn("could not run a trial load of the guest's checkpoint; the replica is kept", "err", err)
			return nil
		case rejected:
			r.host.trialLoads.Store(r.hello.UUID, r.trialResult(false))
			return err
		default:
			rejected = true
		}
	}
}

// trialDelay returns the wait before the next routine trial load of a guest.
func (h *Host) trialDelay(uuid string) time.Duration {
	stored, _ := h.trialDelays.Load(uuid)
	delay, _ := stored.(time.Duration)
	return max(delay, trialLoadDelay)
}

// recordTrial adjusts the guest's trialDelay to the result of an attempt, and returns that result.
func (h *Host) recordTrial(uuid string, result error) error {
	if errors.Is(result, storage.ErrReplicaEnded) || errors.Is(result, errNotQuiet) {
		h.trialDelays.Store(uuid, min(trialLoadBackoff*h.trialDelay(uuid), maxTrialLoadDelay))
	} else {
		h.trialDelays.Delete(uuid)
	}
	return result
}

var errNotQuiet = errors.New("other guests need this host's CPUs and memory first")

// whileQuiet calls work unless a guest is syncing to or from host. It cancels work as soon as any guest gets another
// host or loses its replica.
func whileQuiet(ctx context.Context, host string, state func() core.State, work func(context.Context) error) error {
	before := state().Protections
	for _, p := range before {
		if p.Phase == core.Syncing && (p.Primary == host || p.Backup == host) {
			return errNotQuiet
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		same := func(a, b core.Protection) bool { return a.Generation == b.Generation }
		_ = wait.Until(ctx, node.Pause, func() bool { return !maps.EqualFunc(before, state().Protections, same) })
		cancel(errNotQuiet)
	}()
	return work(ctx)
}

// runTrialLoad restores the last checkpoint in an isolated copy, and verifies that the copy keeps running.
func (r *replica) runTrialLoad(ctx context.Context) error {
	started := time.Now()
	var guest core.Protection
	guest.Domain, guest.Generation, guest.Memory = r.hello.Domain, r.hello.Generation, r.hello.MemoryBytes
	if failure, err := r.host.rehearse(ctx, guest, 0, new(apiv1.Rehearsal)); err != nil || failure != nil {
		return cmp.Or(context.Cause(r.stream), err, failure)
	}
	// The copy ran the installed QEMU, which proves nothing about a standby that predates an update.
	if replaced, _ := qemuversion.Replaced(r.standby.PID); replaced {
		return errors.New("QEMU was updated again during the sync")
	}
	r.host.trialLoads.Store(r.hello.UUID, r.trialResult(true))
	r.log.Info("the guest's checkpoint has passed a trial load",
		"from", r.hello.QEMUVersion, "to", r.standby.QEMUVersion, "took", time.Since(started))
	return nil
}
