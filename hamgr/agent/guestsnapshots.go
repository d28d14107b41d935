package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/snapshot"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file carries out hamgr snapshot on the host that has a guest's own images.

const (
	// snapshotAnswerTime is how long a request waits for the end of a change, before it returns the progress.
	snapshotAnswerTime = time.Second
	// revertStartLimit is how long a reverted guest may take to count as running again.
	revertStartLimit = virt.SlowStartTimeout + time.Minute
	// settleSnapshotsEvery is the time between two attempts to complete an interrupted change.
	settleSnapshotsEvery = 5 * time.Second
)

type snapshotJob = jobs.Job[apiv1.SnapshotChange]

// snapshotChanger is the interface of snapshot.Change.
type snapshotChanger interface {
	Create(ctx context.Context, whileFrozen func(take func() error) error) (apiv1.GuestSnapshot, error)
	Revert(ctx context.Context) (lostMemory, err error)
	Delete(ctx context.Context) error
}

// changerOf is replaced by tests, which have no QEMU.
var changerOf = func(c snapshot.Change) snapshotChanger { return c }

// GuestSnapshots lists libvirt's snapshots of a guest on this host.
func (a *Agent) GuestSnapshots(ctx context.Context, name, uuid string) (list apiv1.GuestSnapshots, err error) {
	if err := a.up(ctx); err != nil {
		return list, err
	}
	list.Domain, list.Node = name, a.node.Name
	list.Snapshots, err = snapshot.List(ctx, a.node.Libvirt, name, uuid)
	return list, err
}

// ChangeSnapshot checks or starts a change of a protected guest's snapshots, or returns the progress of the one with the
// ID in q. It first merges the guest's overlays, during which the same request returns the progress of that.
func (a *Agent) ChangeSnapshot(ctx context.Context, name, user string, q apiv1.SnapshotChangeRequest) (c apiv1.SnapshotChange, err error) {
	if err := a.up(ctx); err != nil {
		return c, err
	}
	if job := a.snapshots.Get(name, q.ID); job != nil {
		return snapshotResult(ctx, job)
	}
	if q.ID != "" {
		return c, apiv1.Failure(apiv1.CodeConflict, "see hamgr snapshot list "+shell.Arg(name)+", and run the command again if necessary",
			"hamgr on %s has been restarted, and does not know the result", a.node.Name)
	}

	p := a.node.Cluster.State().Protections[name]
	c = apiv1.SnapshotChange{Domain: name, Node: a.node.Name, Action: q.Action}
	if err := a.checkSnapshotTime(p, q); err != nil {
		return c, err
	}
	unfinished, err := image.PendingRevert(a.node.Libvirt, name)
	if err != nil {
		return c, err
	}
	repeats := unfinished != nil && !unfinished.Done // Its disks would fail every other check.
	if repeats && q.Action != apiv1.SnapshotRevert {
		return c, apiv1.Failure(apiv1.CodeConflict, "", "cannot change the snapshots of %s: %v", name, unfinished.Pending())
	}
	if !q.DryRun && !repeats {
		if err := a.mergeForSnapshot(ctx, &c); c.Merging || err != nil {
			return c, err
		}
	}
	err = a.planSnapshot(ctx, p, q, repeats, &c)
	if c.Running = c.Running || repeats && unfinished.Start; q.DryRun || err != nil {
		return c, err
	}

	cause := fmt.Sprintf("%s %s, asked by %s", q.Action, q.Name, user)
	if err := a.logAction(ctx, name, core.SnapshotRequested, cause); err != nil {
		return c, err
	}
	job, err := a.snapshots.Start(a.ctx, jobs.Spec{Guest: name, Key: name}, c, func(ctx context.Context, job *snapshotJob) error {
		return a.runSnapshot(ctx, job, p, q.SnapshotRequest)
	})
	if err != nil {
		return c, err
	}
	return snapshotResult(ctx, job)
}

func snapshotResult(ctx context.Context, job *snapshotJob) (apiv1.SnapshotChange, error) {
	c, finished, err := job.Wait(ctx, snapshotAnswerTime)
	c.ID, c.Done = job.ID, finished && err == nil
	return c, err
}

// checkNoSnapshotJob refuses other work on a guest's disks while one of its snapshots is being changed.
func (a *Agent) checkNoSnapshotJob(name string) error {
	if a.snapshots.WithKey(name) != nil {
		return apiv1.Failure(apiv1.CodeConflict, "try again afterwards", "a snapshot of %s is being changed", name)
	}
	return nil
}

// checkSnapshotTime refuses a change unless the guest is here, and has no session.
func (a *Agent) checkSnapshotTime(p core.Protection, q apiv1.SnapshotChangeRequest) error {
	solo := p.Phase == core.Solo && p.Alone.After(time.Now()) && !a.Stats()[p.Domain].Session
	if !q.DryRun && (p.Primary != a.node.Name || p.Phase != core.Off && p.Phase != core.Lost && !solo) {
		return apiv1.Failure(apiv1.CodeConflict, "use hamgr snapshot, which moves the guest and suspends its replication",
			"%s must be off or solo on %s, but is %s on %s", p.Domain, a.node.Name, p.Phase, p.Primary)
	}
	return a.checkNoSnapshotJob(p.Domain)
}

// mergeForSnapshot starts or follows the merge of a guest's overlays, and puts its progress into c.
func (a *Agent) mergeForSnapshot(ctx context.Context, c *apiv1.SnapshotChange) error {
	m, err := a.MoveDisks(ctx, c.Domain, apiv1.DiskMoveRequest{Merge: true})
	if c.Merging = !m.Done && err == nil; c.Merging {
		for _, d := range m.Disks {
			c.Bytes, c.Total = c.Bytes+d.Copied, c.Total+d.Total
		}
	}
	return err
}

// planSnapshot puts the snapshot and the guest's later state into c.
func (a *Agent) planSnapshot(ctx context.Context, p core.Protection, q apiv1.SnapshotChangeRequest, repeats bool, c *apiv1.SnapshotChange) error {
	h := a.node.Libvirt
	g := snapshot.Guest{Away: p.Primary != a.node.Name, Running: p.Phase != core.Off}
	if g.Away {
		xml, err := a.node.Host(a.node.Cluster.State().Nodes[p.Primary]).Definition(ctx, p.Domain)
		if err != nil {
			return fmt.Errorf("ask %s about %s: %w", p.Primary, p.Domain, err)
		}
		if g.Domain, err = guestxml.Parse(xml); err != nil {
			return err
		}
	} else {
		info, err := h.Inspect(ctx, p.Domain)
		var why string
		switch {
		case err != nil, repeats:
		case info.IsOff():
			err = a.checkOffDisks(ctx, info)
		case q.Action == apiv1.SnapshotCreate && p.Mode == core.ModeRestart: // The other modes save the memory all the time.
			why, err = preflight.WhyNotMigratable(ctx, h, info)
		}
		if err != nil {
			return err
		}
		g.Domain, g.Running, g.Unsavable = info.Domain, !info.IsOff(), why != ""
	}

	var err error
	c.Snapshot, err = snapshot.Plan(ctx, h, g, q)
	c.Running = g.Running || q.Action == apiv1.SnapshotRevert && c.Snapshot.Memory
	return err
}

func (a *Agent) runSnapshot(ctx context.Context, job *snapshotJob, p core.Protection, freeze apiv1.SnapshotRequest) (err error) {
	state := job.State()
	change := changerOf(snapshot.Change{
		Host: a.node.Libvirt, Guest: p.Domain, UUID: p.UUID, Snapshot: state.Snapshot,
		Progress: func(done, total uint64) {
			job.Update(func(c *apiv1.SnapshotChange) { c.Bytes, c.Total = done, total })
		},
	})
	work := map[string]func() error{
		apiv1.SnapshotDelete: func() error { return change.Delete(ctx) },
		apiv1.SnapshotCreate: func() error {
			created, err := change.Create(ctx, func(take func() error) error { return a.freezeFor(ctx, job, freeze, take) })
			job.Update(func(c *apiv1.SnapshotChange) { c.Snapshot = created })
			return err
		},
		apiv1.SnapshotRevert: func() error {
			lostMemory, err := change.Revert(ctx)
			if lostMemory != nil {
				warning := fmt.Sprintf("%s boots from the snapshot's disks, without its memory: %v", p.Domain, lostMemory)
				job.Update(func(c *apiv1.SnapshotChange) { c.Warnings = []string{warning} })
			}
			return err
		},
	}[state.Action]

	if p.Phase != core.Off {
		err = work()
	} else {
		// libvirt cannot be interrupted, so a start of the guest does not end the work.
		err = a.whileOff(ctx, p.Domain, func(context.Context) error {
			if err := a.outdateReplica(ctx, p.Domain); err != nil {
				return err
			}
			return work()
		})
	}
	if err != nil {
		a.snapshotsSettled.Store(false)
	}
	// A guest that a failed revert has stopped runs again too.
	if state.Action == apiv1.SnapshotRevert && (p.Phase != core.Off || state.Running && err == nil) {
		err = errors.Join(err, a.startReverted(ctx, p.Domain))
	}
	return err
}

// freezeFor calls take while the guest's file systems are frozen, if that is possible.
func (a *Agent) freezeFor(ctx context.Context, job *snapshotJob, q apiv1.SnapshotRequest, take func() error) error {
	primary := a.job(job.Guest)
	if primary == nil {
		return fmt.Errorf("%s no longer runs on %s", job.Guest, a.node.Name)
	}
	s, err := primary.WhileFrozen(ctx, q, take)
	job.Update(func(c *apiv1.SnapshotChange) {
		c.Frozen, c.NotFrozen, c.Warnings = s.Consistency == apiv1.Frozen, s.NotFrozen, s.Warnings
	})
	return err
}

// startReverted has the managers start a guest that a revert has left off, and waits until they count it as running.
func (a *Agent) startReverted(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, revertStartLimit, apiv1.Failure(apiv1.CodeFailed,
		"see hamgr explain "+shell.Arg(name), "%s does not run again yet", name))
	defer cancel()
	var asked uint64 // the generation in which the managers have accepted the start
	return wait.Poll(ctx, node.Pause, func() (bool, error) {
		s := a.node.Cluster.State()
		p := s.Protections[name]
		stopped := p.Phase == core.Off || p.Phase == core.Lost
		info, err := a.node.Libvirt.Inspect(ctx, name)
		switch {
		case p.Primary != a.node.Name:
			return true, nil
		case err != nil, p.Phase == core.Recovering, p.Generation == asked:
			return false, nil
		case !stopped || info.Lives() && p.Phase == core.Off: // The managers have yet to notice a change.
			return !stopped && info.Lives(), nil
		case asked != 0:
			if note, _ := image.PendingRevert(a.node.Libvirt, name); note != nil && note.Done { // The next daemon would try again.
				_ = image.ForgetRevert(ctx, a.node.Libvirt, name)
			}
			return true, apiv1.Failure(apiv1.CodeFailed, "see hamgr explain "+shell.Arg(name), "%s did not start: %s", name, p.Reason)
		}

		c := s.StartCommand(p, "it was stopped for a revert to a snapshot")
		if p.Phase == core.Lost {
			c.Kind, c.Backup, c.Spare = core.Restart, p.Primary, nil
		}
		if a.node.Propose(ctx, c) == nil {
			asked = p.Generation
		}
		return false, nil
	})
}

// settleSnapshots completes the changes that a failed job or an earlier process has left unfinished.
func (a *Agent) settleSnapshots(ctx context.Context) {
	var warnings logs.Throttle
	isCurrent := func() bool { s := a.agreed(); return s.Index > 0 && a.node.Leased(s) }
	if wait.Until(ctx, node.Pause, isCurrent) != nil {
		return
	}
	_ = wait.Until(ctx, settleSnapshotsEvery, func() bool {
		if a.snapshotsSettled.Swap(true) {
			return false
		}
		if err := a.settleSnapshotsOnce(ctx); err != nil {
			a.snapshotsSettled.Store(false)
			if ctx.Err() == nil && warnings.Allow("") {
				a.node.Log.Warn("could not complete an interrupted change of a snapshot; retrying", "err", err)
			}
		}
		return false
	})
}

func (a *Agent) settleSnapshotsOnce(ctx context.Context) error {
	h := a.node.Libvirt
	reverts, err := image.PendingReverts(h)
	for _, r := range reverts {
		err = errors.Join(err, a.settleRevert(ctx, r.Guest))
	}

	for name, p := range a.node.View(a.node.Cluster.State()).Own.Protections {
		if p.Primary == a.node.Name && (p.Phase == core.Solo || p.Phase == core.Syncing) {
			err = errors.Join(err, snapshot.AbandonDeletion(ctx, h, name, p.UUID))
		}
	}
	return err
}

// settleRevert completes a guest's revert, and has the guest started if it is to run.
func (a *Agent) settleRevert(ctx context.Context, name string) (err error) {
	h := a.node.Libvirt
	var note *image.Revert
	if p, protected := a.node.Cluster.State().Protections[name]; protected && p.Primary != a.node.Name {
		err = image.ForgetRevert(ctx, h, name) // It has gone on without these images, and may return to others.
	} else {
		note, err = snapshot.Settle(ctx, h, name)
	}
	if errors.Is(err, virt.ErrNoDomain) {
		return image.ForgetNewest(h, name)
	}
	// If the revert is stuck, the start is refused. That raises the alarm which the guest's stop did not.
	p := a.node.Cluster.State().Protections[name]
	if note != nil && note.Start && (err == nil || p.Phase == core.Off && !p.RefusedAt.Equal(p.Since)) {
		a.work.Go(func() { _ = a.startReverted(ctx, name) }) // The guest's status shows a failed start.
	}
	return err
}
