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
func (r *Reconciler) observe(
	ctx context.Context, name string, p core.Protection, here *protocol.Local,
) (skip bool, err error) {
	own := p.Primary == r.node.Name
	switch {
	case own && r.busy(name):
		return true, nil
	case own && p.Phase == core.Solo:
		here.Suspended, err = r.isPaused(ctx, name)
	case own && p.Phase == core.Lost && !p.Booted:
		here.Booted, err = r.endedWithHost(ctx, name, p.UUID)
	}
	if err != nil {
		return false, err
	}
	// libvirt may have answered so slowly that p is outdated.
	if r.agent.State().Protections[name].Generation != p.Generation {
		return true, nil
	}

	if here.Suspended && r.host.PauseReason(name) == virt.PausedByDiskError {
		here.Suspended = false
		if err := r.host.Resume(ctx, name); err != nil { // There may be free space by now.
			return false, fmt.Errorf("resume the guest after a disk error: %w", err)
		}
	}
	if p.Former == r.node.Name && here.Stray {
		if here.Marked, err = r.isBlocked(ctx, name); err != nil {
			return false, err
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
