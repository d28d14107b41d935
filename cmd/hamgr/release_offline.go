package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// releaseOffline implements hamgr release without a leader. daemonRunning says whether the local daemon is responding.
func (r *releaser) releaseOffline(ctx context.Context, daemonRunning bool) error {
	for _, name := range r.names { // Any other error concerns only that guest, and mayRunHere reports it.
		if _, err := r.host.Inspect(ctx, name); errors.Is(err, virt.ErrNoDomain) {
			return err
		}
	}
	changes, err := node.ReadChanges(r.cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintln(r.app.ErrOut, "warning:", err)
	}
	held, err := agent.Held(ctx, r.host)
	if err != nil {
		return err
	}

	names := r.names
	if len(names) == 0 { // with --all: the guests that are held or have recorded changes
		names = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(held), maps.Keys(changes)))))
	}
	var errs []error
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		if r.leavesOff(ctx, name, changes[name]) {
			return true
		}
		err := r.mayRunHere(ctx, name, changes, slices.Contains(held, name))
		errs = append(errs, err)
		return err != nil
	})

	if len(names) > 0 {
		errs = append(errs, r.withDaemonStopped(ctx, daemonRunning, func() error {
			return r.undoChanges(ctx, names, changes)
		}))
	}
	return errors.Join(errs...)
}

// leavesOff reports whether the removal of the package leaves a guest as it is, and then tells the user. Nothing blocks
// a guest that is off, but its autostart must not start a second copy.
func (r *releaser) leavesOff(ctx context.Context, name string, c protocol.Change) bool {
	if info, _ := r.host.Inspect(ctx, name); !r.uninstalls || !c.Copied || !info.IsOff() { // mayRunHere reports an error.
		return false
	}
	action := "start it"
	if c.Autostart {
		action = "start it or enable its autostart again"
	}
	fmt.Fprintf(r.app.ErrOut, "%s stays off. Before you %s, make sure that it has not been started from its replica.\n",
		name, action)
	return true
}

// mayRunHere returns an error if the guest might be running on another host. The user can override that by naming the
// guest and confirming. --all never does. held says whether hamgr is blocking the guest's network.
func (r *releaser) mayRunHere(ctx context.Context, name string, changes map[string]protocol.Change, held bool) error {
	info, err := r.host.Inspect(ctx, name)
	if err != nil {
		return err
	}
	change, recorded := changes[name]
	advice := fmt.Sprintf("check that no other host is running it, then run: hamgr release --yes %s", shell.Arg(name))
	why := "%s may be running on another host, which had a replica of it. Two copies would corrupt its data."
	switch {
	case recorded && !change.Copied: // no other host has a replica
		return nil
	case !recorded && !held && info.Lives(): // it is running here, and hamgr has not changed it
		return nil
	case !recorded:
		why = "%s may be running on another host, or have newer disks there. Two copies would corrupt its data."
	}
	if len(r.names) == 0 {
		return apiv1.Failure(apiv1.CodeRefused, advice, why, name)
	}
	return command.ConfirmOrYes(r.cmd, advice, why, name)
}

// undoChanges releases guests that are known not to be running on another host.
func (r *releaser) undoChanges(ctx context.Context, names []string, changes map[string]protocol.Change) error {
	if _, err := standby.CleanStale(ctx, r.host); err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		change, recorded := changes[name]
		if !recorded || change.Copied { // otherwise no other host has a copy that could replace this one
			r.recordTimeline(ctx, name)
		}
		if err := agent.Release(ctx, r.host, name, change, len(r.names) > 0); err != nil {
			errs = append(errs, err)
			continue
		}
		if err := node.ForgetChange(r.cfg.DataDir, name); err != nil {
			errs = append(errs, err)
			continue
		}
		r.released = append(r.released, releasedGuest{name, change.Autostart})
	}

	if slices.ContainsFunc(r.released, func(g releasedGuest) bool { return changes[g.Guest].Copied }) {
		fmt.Fprintln(r.app.ErrOut, "note: when you repair the cluster, reconnect this host first. Otherwise the other "+
			"hosts may start an outdated replica, unless they can hear this host on a second network (second_addr).")
	}
	return errors.Join(errs...)
}

// recordTimeline records that the guest now runs outside the cluster's control, so that its disks diverge from any
// replica (a new timeline). The cluster then does not replace it with that replica. The guest is released even if this
// fails, because a full or broken data directory may be the reason why hamgr cannot run.
func (r *releaser) recordTimeline(ctx context.Context, name string) {
	info, err := r.host.Inspect(ctx, name)
	if err == nil {
		err = node.RecordRelease(r.cfg.DataDir, info.UUID)
	}
	if err != nil {
		fmt.Fprintf(r.app.ErrOut, "warning: %v\nThe cluster will not learn of this release, and may replace %s with "+
			"an older replica. Back up the guest before this host rejoins.\n", err, name)
	}
}
