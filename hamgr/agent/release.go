package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/snapshot"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file lets guests run without hamgr when its daemon or its cluster is gone. To release a guest is to undo what
// hamgr has changed for it, which the host keeps in a protocol.Change: it blocks the guest's output, and disables its
// autostart so that libvirt cannot start a second copy.

// Release reverts hamgr's changes c to a guest on this host, while no agent is running. It unblocks the guest's network
// and restores its autostart setting. A guest that is off is started if start is set, or if libvirt would have started
// it when the host booted. The caller must ensure that the guest runs nowhere else (invariant I2).
func Release(ctx context.Context, host *virt.Host, name string, c protocol.Change, start bool) error {
	info, err := host.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if c.UUID != "" && c.UUID != info.UUID {
		return fmt.Errorf("%w: the name %s now belongs to another guest", virt.ErrNoDomain, name)
	}
	all, err := host.List(ctx)
	if err != nil {
		return err
	}

	autostartSuppressed := c.Autostart && !all[name].Autostart
	switch {
	case info.Lives():
		err = unblock(ctx, host, info)
	case start, autostartSuppressed && info.NeverRan():
		if err = startReleased(ctx, host, name); err != nil {
			err = fmt.Errorf("start it: %w", err)
		}
	}
	if autostartSuppressed { // The setting is restored even if the guest has not started.
		err = errors.Join(err, host.SetAutostart(ctx, name, true))
	}
	if err != nil {
		return fmt.Errorf("restore the original settings of %s: %w", name, err)
	}
	return nil
}

// startReleased first completes an interrupted revert. A guest must not depend on hamgr's storage here, so a record that
// cannot be read does not prevent its start.
func startReleased(ctx context.Context, host *virt.Host, name string) error {
	if note, err := snapshot.Settle(ctx, host, name); note != nil && err != nil {
		return err
	} else if err != nil {
		host.Log.Warn("could not check for an interrupted revert to a snapshot", "domain", name, "err", err)
	}
	return definition.StartDefined(ctx, host, name, "")
}

// unblock resumes and reconnects a running guest. Each step runs even if another has failed.
func unblock(ctx context.Context, host *virt.Host, info virt.Info) error {
	taps := node.Taps(info.NICs)
	return errors.Join(
		primary.Free(ctx, host, info.Name), bufferqdisc.Clear(taps), input.Clear(taps),
		virt.Reconnect(info.UUID), diskmirror.RemoveBitmaps(ctx, host, info.Name),
	)
}

// ReleaseSure releases the guests that have no copy on another host, and so cannot be running elsewhere. It is for a
// host whose daemon cannot start or cannot reach the cluster. It returns the other guests that are waiting, which only
// an operator can release.
func ReleaseSure(ctx context.Context, host *virt.Host, dataDir string, log *slog.Logger) (waiting []string) {
	changes, err := node.ReadChanges(dataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("a guest on this host may be waiting for hamgr", "err", err)
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		c := changes[name]
		if c.Copied {
			if info, _ := host.Inspect(ctx, name); WaitsForRelease(info, c, false) {
				waiting = append(waiting, name)
			}
		} else if err := Release(ctx, host, name, c, false); err != nil && !errors.Is(err, virt.ErrNoDomain) {
			log.Warn("a guest on this host may still depend on hamgr", "domain", name, "err", err)
		}
	}
	return waiting
}

// WaitsForRelease reports whether a guest may be down or blocked because hamgr is unavailable. That is not so if its
// user has stopped it. info is zero if libvirt has not answered, and wasOff means that its last known phase is off.
func WaitsForRelease(info virt.Info, c protocol.Change, wasOff bool) bool {
	switch {
	case info.State == "":
		return !wasOff || c.Autostart
	case !info.IsOff(), c.Autostart && info.NeverRan():
		return true
	}
	return !wasOff && info.Reason != virt.ReasonShutDown
}
