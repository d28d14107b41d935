package localguests

import (
	"cmp"
	"context"
	"errors"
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
		return r.propose(ctx, core.Command{ // The leader then has the replica updated.
			Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: p.Spare.Node},
		})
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

// checkOff adds to a finding whether a guest that is off has been edited, and a missing file that it needs for its next
// start. What cannot be examined stays as the cluster knows it, and causes an error.
func (r *Reconciler) checkOff(ctx context.Context, p core.Protection, disks apiv1.GuestDisks, found *protocol.DiskFinding) error {
	info, err := r.inspect(ctx, p.Domain)
	if err != nil {
		found.Missing, found.Edited = p.MissingImage, p.Edited
		return err
	}
	if info.UUID != p.UUID || !info.IsOff() {
		return nil
	}

	found.Edited = p.Spare.Complete && r.host.SettingsChanged(p, info)
	missing, err := r.missingImage(ctx, info, disks)
	found.Missing = cmp.Or(missing, r.host.LostFirmware(p, info))
	if found.Missing == "" && err != nil {
		found.Missing = p.MissingImage
	}
	return err
}

// missingImage returns the path of an image or a backing file that a guest lacks, or "".
func (r *Reconciler) missingImage(ctx context.Context, info virt.Info, disks apiv1.GuestDisks) (_ string, unknown error) {
	for _, d := range disks.Disks {
		hasTarget := func(defined *libvirtxml.DomainDisk) bool { return defined.Target.Dev == d.Target }
		switch {
		case !slices.ContainsFunc(guestxml.WritableDisks(info.Domain), hasTarget): // It has been detached.
		case d.Error != "" && strings.HasPrefix(d.Newest, "/dev/"): // A hook may activate it for each start.
		case d.Gone || d.Error != "":
			return d.Newest, nil
		case d.Format == "qcow2" && !d.Own: // The base of one of hamgr's overlays may be set aside.
			missing, err := r.host.MissingBacking(ctx, d.Newest)
			if missing != "" {
				return missing, nil
			}
			unknown = errors.Join(unknown, err)
		}
	}
	return "", unknown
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
