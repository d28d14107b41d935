package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// lookAtOff asks libvirt anew about a guest of this host that the cluster takes for off, as the list of domains may be from before the
// shutdown. wait: the cluster must not hear of a start yet, because the job of the last run still sends its writes.
func (a *Agent) lookAtOff(ctx context.Context, p core.Protection, here *protocol.Local) (wait bool, err error) {
	info, err := a.node.Libvirt.Inspect(ctx, p.Domain)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return false, err
	}
	here.UUID, here.Stray = info.UUID, info.Lives()
	if booted := a.node.Notes.List()[p.Domain].UUID != p.UUID && (info.NeverRan() || info.Reason == "saved"); booted && p.Autostart {
		here.Booted = true
	} else if booted { // an autostart that is switched on later waits for the next boot
		a.node.Notes.Alone(p)
	}
	switch {
	case info.UUID != p.UUID:
	case here.Stray:
		primary.TrackWrites(ctx, a.node, p)
	case p.Spare.Complete && (primary.ImagesChanged(a.node, p) || primary.DisksRedefined(a.node, p, info)):
		c := core.Command{Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: p.Spare.Node}}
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

// noteOff notes a guest that was protected while it is off. Notes end with the host, so a guest without one was off when that booted.
func (a *Agent) noteOff(before, now core.State) {
	for name, p := range now.Protections {
		if p.Phase == core.Off && p.Primary == a.node.Name && before.Index > 0 && before.Protections[name].UUID != p.UUID {
			a.node.Notes.Alone(p)
		}
	}
}

// describeOff adds what the definition of a guest that is off says. What only its QEMU knows is checked when it runs.
func describeOff(i virt.Info, d *apiv1.DomainInfo) {
	for _, disk := range guestxml.WritableDisks(i.Domain) {
		if d.Disks = true; disk.Source != nil && disk.Source.Network != nil {
			d.SharedDisks, d.OnlyCopied = append(d.SharedDisks, fmt.Sprintf("%s (%s)", disk.Target.Dev, disk.Source.Network.Protocol)), true
		}
	}
	d.WhenOff = &apiv1.OffProblems{
		Problems: guestxml.AdmissionProblems(i.XML, i.Domain), ForBoot: guestxml.BootAdmissionProblems(i.XML, i.Domain),
	}
}
