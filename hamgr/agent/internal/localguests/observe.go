package localguests

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file gathers the facts that protocol.CareOf needs beyond libvirt's list of domains. A note (core.Note) is this
// host's record that it has dealt with a guest since the host booted.

// pauseTimeout limits the question whether a guest is paused. libvirt keeps one of its workers waiting for a hung QEMU
// for 30 s, so a shorter limit would use up more of them.
const pauseTimeout = 5 * time.Second

// observe adds the facts that matter in the guest's phase to here. It reports whether to skip the guest in this round.
func (r *Reconciler) observe(ctx context.Context, name string, p core.Protection, here *protocol.Local) (skip bool, err error) {
	own := p.Primary == r.node.Name
	switch {
	case own && p.Phase == core.Solo:
		here.Suspended, err = r.isPaused(ctx, name)
	case own && p.Phase == core.Lost && !p.Booted:
		here.Booted, err = r.endedWithHost(ctx, name, p.UUID)
	}
	if err != nil {
		return true, err
	}
	// libvirt may have answered so slowly that p is outdated.
	if r.agent.State().Protections[name].Generation != p.Generation {
		return true, nil
	}

	if here.Suspended && r.host.PauseReason(name) == virt.PausedByDiskError {
		here.Suspended = false
		if err := r.host.Resume(ctx, name); err != nil { // There may be free space by now.
			return true, fmt.Errorf("resume the guest after a disk error: %w", err)
		}
	}
	if p.Former == r.node.Name && here.Stray {
		if here.Marked, err = r.isBlocked(ctx, name); err != nil {
			return true, err
		}
	}
	if own && p.Phase == core.Off {
		return r.observeOff(ctx, p, here)
	}
	return false, nil
}

func (r *Reconciler) isPaused(ctx context.Context, name string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()
	paused, err := r.host.IsPaused(ctx, name)
	if err != nil {
		return false, fmt.Errorf("check whether the guest is paused: %w", err)
	}
	return paused, nil
}

// inspect returns an empty description if libvirt does not know the guest.
func (r *Reconciler) inspect(ctx context.Context, name string) (virt.Info, error) {
	info, err := r.host.Inspect(ctx, name)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return virt.Info{}, fmt.Errorf("inspect the guest: %w", err)
	}
	return info, nil
}

// isBlocked reports whether a domain has hamgr's buffer or gate on its taps, which means that it was protected here.
func (r *Reconciler) isBlocked(ctx context.Context, name string) (bool, error) {
	info, err := r.inspect(ctx, name)
	if err != nil {
		return false, err
	}
	return r.hasBlockedTaps(info)
}

func (r *Reconciler) hasBlockedTaps(info virt.Info) (bool, error) {
	blocked, err := r.host.IsBlocked(node.Taps(info.NICs))
	if err != nil {
		return false, fmt.Errorf("inspect the guest's network: %w", err)
	}
	return blocked, nil
}

// endedWithHost reports whether this host has booted since it ran a guest, and nobody has started the guest since.
func (r *Reconciler) endedWithHost(ctx context.Context, name, uuid string) (bool, error) {
	if r.node.Notes.List()[name].UUID == uuid {
		return false, nil
	}
	info, err := r.inspect(ctx, name)
	if err != nil {
		return false, err
	}
	return info.UUID == uuid && info.NeverRan(), nil
}

// observeOff examines a guest of this host that the cluster considers off. It asks libvirt again, because the round's list
// of domains may predate the shutdown. A start must not be reported while the job of the previous run is still sending
// writes, so the guest is skipped until then.
func (r *Reconciler) observeOff(ctx context.Context, p core.Protection, here *protocol.Local) (skip bool, err error) {
	info, err := r.inspect(ctx, p.Domain)
	if err != nil {
		return true, err
	}
	if info.Reason == "starting up" { // If this start fails, the guest has not run, and its replica is still complete.
		return true, nil
	}
	here.UUID, here.Stray = info.UUID, info.Lives()

	booted := r.node.Notes.List()[p.Domain].UUID != p.UUID && (info.NeverRan() || info.Reason == "saved")
	here.Booted = booted && p.Autostart
	if booted && !p.Autostart { // If autostart is enabled later, it must only take effect at the next boot.
		r.node.Notes.Alone(p)
	}

	if info.UUID == p.UUID {
		if skip, err := r.followWrites(ctx, p, info); skip || err != nil {
			return true, err
		}
	}
	return !r.idle(p.Domain), nil
}

// followWrites keeps track of the changes to a guest's disks since its shutdown, which its replica lacks.
func (r *Reconciler) followWrites(ctx context.Context, p core.Protection, info virt.Info) (skip bool, err error) {
	if info.Lives() {
		r.host.TrackWrites(ctx, p)
		return false, nil
	}

	if p.Spare.Complete && r.host.DisksChanged(p, info) {
		return r.propose(ctx, core.Command{ // The replica is no longer complete.
			Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: p.Spare.Node},
		})
	}

	isOff := func() bool {
		now, err := r.host.Inspect(ctx, p.Domain)
		return err == nil && now.IsOff()
	}
	if err := r.host.WatchImages(p, isOff); err != nil {
		return true, fmt.Errorf("record the state of the guest's images: %w", err)
	}
	return false, nil
}

// NoteOffGuests writes a note for each guest that has just been protected while it is off. Without a note, the Reconciler
// would assume that the host has just booted, and autostart the guest. Call it before Agent.State returns the new state.
func (r *Reconciler) NoteOffGuests(before, now core.State) {
	for name, p := range now.Protections {
		isNew := before.Index > 0 && before.Protections[name].UUID != p.UUID
		if isNew && p.Phase == core.Off && p.Primary == r.node.Name {
			r.node.Notes.Alone(p)
		}
	}
}
