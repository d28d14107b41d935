package localguests

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// observeOff examines a guest of this host that the cluster considers off. It asks libvirt again, because the round's
// list of domains may predate the shutdown. A start must not be reported while the job of the previous run is still
// sending writes, so the guest is skipped until then.
func (r *Reconciler) observeOff(ctx context.Context, p core.Protection, here *protocol.Local) (skip bool, err error) {
	info, err := r.inspect(ctx, p.Domain)
	if err != nil {
		return false, err
	}
	// If this start fails, the guest has not run, and its replica is still complete.
	if info.Reason == virt.ReasonStartingUp {
		return true, nil
	}
	here.UUID, here.Stray = info.UUID, info.Lives()

	booted := r.node.Notes.List()[p.Domain].UUID != p.UUID && (info.NeverRan() || info.Reason == virt.ReasonSaved)
	here.Booted = booted && p.Autostart
	if booted && !p.Autostart { // If autostart is enabled later, it must only take effect at the next boot.
		r.node.Notes.Alone(p)
	}

	if info.UUID == p.UUID {
		if skip, err := r.followWrites(ctx, p, info); skip || err != nil {
			return skip, err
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
		return r.outdateReplica(ctx, p)
	}

	isOff := func() bool {
		now, err := r.host.Inspect(ctx, p.Domain)
		return err == nil && now.IsOff()
	}
	if err := r.host.WatchImages(p, isOff); err != nil {
		return false, fmt.Errorf("record the state of the guest's images: %w", err)
	}
	return false, nil
}

// outdateReplica reports that the replica of a guest that is off is no longer complete. The leader then has it updated.
func (r *Reconciler) outdateReplica(ctx context.Context, p core.Protection) (accepted bool, err error) {
	return r.propose(ctx, core.Command{
		Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: p.Spare.Node},
	})
}

// checkOff returns the path of a missing image that a guest needs for its next start. It also has the replica updated
// after an edit of the guest's definition or firmware state. That waits while the disks cannot be copied, because the
// replica may then be the only way to start the guest.
func (r *Reconciler) checkOff(ctx context.Context, p core.Protection, disks apiv1.GuestDisks) (missing string, _ error) {
	info, err := r.inspect(ctx, p.Domain)
	if err != nil || info.UUID != p.UUID || !info.IsOff() {
		return "", err
	}
	copyable := disks.Problem() == "" && r.node.Cluster.State().TransferObstacle(p) == ""
	for _, d := range disks.Disks {
		hasTarget := func(defined *libvirtxml.DomainDisk) bool { return defined.Target.Dev == d.Target }
		switch {
		case !slices.ContainsFunc(guestxml.WritableDisks(info.Domain), hasTarget): // It has been detached.
		case d.Error != "" && strings.HasPrefix(d.Newest, "/dev/"): // A hook may activate it for each start.
			copyable = false
		case d.Gone || d.Error != "":
			return d.Newest, nil
		case d.Format == "qcow2" && !d.Own: // The base of one of hamgr's overlays may be set aside.
			if missing = r.host.MissingBacking(ctx, d.Newest); missing != "" {
				return missing, nil
			}
		}
	}
	if copyable && p.Spare.Complete && r.host.SettingsChanged(p, info) {
		_, err = r.outdateReplica(ctx, p)
	}
	return "", err
}

// NoteOffGuests writes a note for each guest that has just been protected while it is off. Without a note, the
// Reconciler would assume that the host has just booted, and autostart the guest. Call it before Agent.State returns
// the new state.
func (r *Reconciler) NoteOffGuests(before, now core.State) {
	for name, p := range now.Protections {
		isNew := before.Index > 0 && before.Protections[name].UUID != p.UUID
		if isNew && p.Phase == core.Off && p.Primary == r.node.Name {
			r.node.Notes.Alone(p)
		}
	}
}
