package agent

import (
	"context"
	"errors"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file handles protected guests that are shut down. A note (core.Note) is this host's record that it has dealt
// with a guest since the host booted. The spare (core.Spare) is the replica of the disks that remains on the backup
// host.

// inspectOffGuest examines a guest of this host that the cluster considers off, and updates here. It asks libvirt
// again, because the caller's list of domains may predate the shutdown. If wait is true, a start must not be reported
// yet, for example because the job of the previous run is still sending writes.
func (a *Agent) inspectOffGuest(ctx context.Context, p core.Protection, here *protocol.Local) (wait bool, err error) {
	info, err := a.node.Libvirt.Inspect(ctx, p.Domain)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return false, err
	}
	if info.Reason == "starting up" { // If this start fails, the guest has not run, and its replica is still complete.
		return true, nil
	}
	here.UUID, here.Stray = info.UUID, info.Lives()
	// Notes do not survive a reboot of the host, so a guest without one has not been seen since the host booted.
	booted := a.node.Notes.List()[p.Domain].UUID != p.UUID && (info.NeverRan() || info.Reason == "saved")
	if booted && p.Autostart {
		here.Booted = true
	} else if booted { // If autostart is enabled later, it must only take effect at the next boot.
		a.node.Notes.Alone(p)
	}
	switch {
	case info.UUID != p.UUID:
	case here.Stray:
		primary.TrackWrites(ctx, a.node, p)
	case p.Spare.Complete && (primary.ImagesChanged(a.node, p) || primary.DisksRedefined(a.node, p, info)):
		// The disks have changed while the guest was off, so the replica is no longer complete.
		c := core.Command{
			Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: p.Spare.Node},
		}
		if err := a.node.Propose(ctx, c); !core.Refused(err) {
			return true, err
		}
	default:
		err := primary.WatchImages(a.node, p, func() bool {
			now, err := a.node.Libvirt.Inspect(ctx, p.Domain)
			return err == nil && now.IsOff()
		})
		if err != nil {
			return true, err
		}
	}
	return !a.settled(p.Domain, 1), nil
}

// recordOffGuests writes a note for each guest that has just been protected while it is off. Without a note,
// inspectOffGuest would assume that the host has just booted, and autostart the guest.
func (a *Agent) recordOffGuests(before, now core.State) {
	for name, p := range now.Protections {
		isNew := before.Index > 0 && before.Protections[name].UUID != p.UUID
		if isNew && p.Phase == core.Off && p.Primary == a.node.Name {
			a.node.Notes.Alone(p)
		}
	}
}
