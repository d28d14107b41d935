package agent

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/takeover"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file changes the disks of guests that are off.

// checkOffDisks returns an error unless the definition of a guest that is off has its newest disks, and hamgr has no
// other use for them.
func (a *Agent) checkOffDisks(ctx context.Context, info virt.Info) error {
	h, s, name := a.node.Libvirt, a.node.Cluster.State(), info.Name
	if p, protected := s.Protections[name]; protected {
		if err := a.checkStaysOff(s, p, info.UUID); err != nil {
			return err
		}
		if err := takeover.Complete(ctx, a.node, p); err != nil {
			return err
		}
	}
	if err := definition.CheckNoSavedMemory(ctx, h, name); err != nil {
		return fmt.Errorf("cannot change the disks of %s: %w", name, err)
	}

	g, err := a.local.CheckDisks(ctx, s, name, false)
	if err != nil {
		return err
	}
	if g.Problem() != "" {
		return refuseOffDisks(name, g.Advice(), g.Problem())
	}
	if err := image.CheckIntact(ctx, h, name); err != nil {
		return refuseOffDisks(name, "", err.Error())
	}
	return image.CheckBasesOf(ctx, h, name)
}

// checkStaysOff returns an error unless a protected guest is off on this host, has the UUID, and is to stay so.
func (a *Agent) checkStaysOff(s core.State, p core.Protection, uuid string) error {
	switch explain := "see hamgr explain " + shell.Arg(p.Domain); {
	case p.Phase != core.Off || p.Primary != a.node.Name || p.UUID != uuid:
		return refuseOffDisks(p.Domain, explain, fmt.Sprintf("it is %s on %s", p.Phase, p.Primary))
	case p.Transfer.Move:
		return refuseOffDisks(p.Domain, "try again afterwards", "it is being moved to "+p.Transfer.Host)
	case s.TransferObstacle(p) != "":
		return refuseOffDisks(p.Domain, explain, s.TransferObstacle(p))
	}
	return nil
}

func refuseOffDisks(name, advice, why string) error {
	return apiv1.Failure(apiv1.CodeConflict, advice, "cannot change the disks of %s: %s", name, why)
}

// whileOff calls work once nothing else on this host uses the disks of a guest that is off. A start ends the context of
// work with image.ErrStarted. isMoving must already be true, so that no new copy begins.
func (a *Agent) whileOff(ctx context.Context, name string, work func(context.Context) error) error {
	s := a.node.Cluster.State()
	if p, protected := s.Protections[name]; protected { // A transfer may have begun, or ended, since checkOffDisks.
		if err := a.checkStaysOff(s, p, p.UUID); err != nil {
			return err
		}
	}
	if err := a.awaitSettled(ctx, name, s.Index); err != nil { // Its last writes may still be on their way.
		return err
	}
	if t := s.Protections[name].Transfer; t.Active() { // The leader starts it again.
		err := a.proposeAsPrimary(ctx, core.Command{
			Kind: core.CopyOffCancelled, Domain: name, Backup: t.Host, Cause: "its disks are being changed",
		})
		if err != nil && !core.Refused(err) { // A refusal means that it has ended.
			return err
		}
	}

	copyEnded := func() bool { _, running := a.off.progress.Load(name); return !running } // Its QEMU locks the images.
	if !wait.Within(ctx, settleTimeout, node.Pause, copyEnded) {
		return refuseOffDisks(name, "try again in a moment", "they are still being copied")
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for range wait.Changes(ctx, a.node.Cluster.Watch, 0) {
			if p, protected := a.node.Cluster.State().Protections[name]; protected && p.Phase != core.Off {
				cancel(image.ErrStarted)
			}
		}
	}()
	err := work(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// growOff enlarges a disk of a protected guest that is off. The leader then has its replica brought up to date.
func (a *Agent) growOff(ctx context.Context, g apiv1.Growth) error {
	a.growingOff.Store(&g.Domain)
	defer a.growingOff.Store(nil)
	return a.whileOff(ctx, g.Domain, func(ctx context.Context) error {
		if err := a.outdateReplica(ctx, g.Domain); err != nil {
			return err
		}
		return a.offDisks.grow(ctx, a.node.Libvirt, g.Domain, g.Disk, g.NewBytes)
	})
}

// outdateReplica precedes a change of a stopped guest's disks. The replica must not count as complete for a moment, and the
// change of a network disk leaves no trace here.
func (a *Agent) outdateReplica(ctx context.Context, name string) error {
	return a.proposeAsPrimary(ctx, core.Command{Kind: core.SpareFound, Domain: name, Spare: &core.Spare{}})
}

// moveOff is relocate and mergeOnRequest for a guest that is off.
func (a *Agent) moveOff(ctx context.Context, job *moveJob) error {
	h, name, state := a.node.Libvirt, job.Guest, job.State()
	return a.whileOff(ctx, name, func(ctx context.Context) (err error) {
		for _, d := range state.disks {
			progress := func(done, total uint64) { setProgress(job, d.Target, done, total) }
			if state.target.request.Merge {
				err = a.offDisks.merge(ctx, h, name, d.Target, progress)
			} else {
				err = a.offDisks.relocate(ctx, h, name, d, progress, func() { a.removeRelocated(ctx, name, d) })
			}
			if err != nil {
				return fmt.Errorf("move disk %s of %s to %s: %w", d.Target, name, d.To, err)
			}
		}
		if state.target.request.Merge {
			return a.checkMerged(ctx, name)
		}
		return nil
	})
}

// removeStandIns unlocks the disks that an interrupted operation has left in a stand-in.
func (a *Agent) removeStandIns(ctx context.Context) {
	_ = wait.Until(ctx, abandonedMovesInterval, func() bool {
		if err := image.RemoveStandIns(ctx, a.node.Libvirt); err != nil && ctx.Err() == nil {
			a.node.Log.Warn("could not look for the stand-ins of interrupted disk operations", "err", err)
		}
		return false
	})
}

// offDisks has the functions of package image that need a QEMU. Tests replace them.
type offDisks struct {
	list     func(context.Context, *virt.Host, virt.Info) ([]image.Disk, error)
	grow     func(ctx context.Context, h *virt.Host, name, target string, bytes uint64) error
	merge    func(ctx context.Context, h *virt.Host, name, target string, progress func(done, total uint64)) error
	relocate func(context.Context, *virt.Host, string, apiv1.MovedDisk, func(done, total uint64), func()) error
}
