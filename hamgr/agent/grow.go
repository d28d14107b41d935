package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/shell"
)

// maxDiskSize is far beyond any real disk, and keeps sums of sizes from overflowing.
const maxDiskSize = 1 << 50

// Grow enlarges a disk of a protected guest on this host. It never shrinks one.
func (a *Agent) Grow(ctx context.Context, name, user string, q apiv1.GrowRequest) (g apiv1.Growth, err error) {
	if err := a.up(ctx); err != nil {
		return g, err
	}
	a.growing.Lock() // Of two concurrent requests, the smaller one could otherwise shrink the disk.
	defer a.growing.Unlock()

	host := a.node.Libvirt
	info, err := host.Inspect(ctx, name)
	if err = cmp.Or(a.checkNoSnapshotJob(name), err); err != nil {
		return g, err
	}
	list := image.Disks
	if info.IsOff() {
		if a.isMoving(name) {
			return g, apiv1.Failure(apiv1.CodeConflict, "try again afterwards", "the disks of %s are being moved", name)
		}
		if err := a.checkOffDisks(ctx, info); err != nil {
			return g, hosts.Refused(err)
		}
		list = a.offDisks.list
	}
	disks, err := list(ctx, host, info)
	if err != nil {
		return g, err
	}

	g, err = planGrowth(name, disks, q)
	g.Node = a.node.Name
	if err == nil {
		err = image.CheckGrowth(ctx, host, info, q.Disk)
	}
	if err != nil || q.DryRun || g.NewBytes == g.OldBytes {
		return g, err
	}

	cause := fmt.Sprintf("%s from %d to %d MiB, asked by %s", g.Disk, g.OldBytes>>20, g.NewBytes>>20, user)
	if err := a.logAction(ctx, name, core.GrowRequested, cause); err != nil {
		return g, err
	}
	if info.IsOff() {
		return g, a.growOff(ctx, g)
	}
	return g, host.WithDomain(ctx, name, "grow "+g.Disk+" of", func(d *libvirt.Domain) error {
		return d.BlockResize(g.Disk, g.NewBytes, libvirt.DOMAIN_BLOCK_RESIZE_BYTES)
	})
}

// planGrowth validates a request against the guest's writable disks.
func planGrowth(name string, disks []image.Disk, q apiv1.GrowRequest) (apiv1.Growth, error) {
	g := apiv1.Growth{Domain: name, Disk: q.Disk, NewBytes: q.Bytes}
	i := slices.IndexFunc(disks, func(d image.Disk) bool { return d.Target == q.Disk })
	if i < 0 {
		return g, apiv1.Failure(apiv1.CodeNotFound, "hamgr disks "+shell.Arg(name)+" lists its disks",
			"%s has no writable disk %q", name, q.Disk)
	}

	g.OldBytes = disks[i].Size
	if q.Relative {
		g.NewBytes += g.OldBytes
	}

	switch d := disks[i]; {
	case q.Bytes > maxDiskSize || q.Bytes%512 != 0:
		return g, apiv1.Failure(apiv1.CodeBadRequest, "", "the size must be a multiple of 512 bytes, and at most 1 PiB")
	case g.NewBytes < g.OldBytes:
		return g, apiv1.Failure(apiv1.CodeRefused, "to add space, put + before the size",
			"%s of %s already has %d MiB, and shrinking it would destroy data", g.Disk, name, g.OldBytes>>20)
	case !d.File && !d.Network, d.Backing != nil && strings.HasPrefix(d.Backing.Path, "/dev/"):
		return g, apiv1.Failure(apiv1.CodeRefused, "extend that device, and run virsh blockresize under hamgr solo",
			"%s of %s is on the block device %s", g.Disk, name, cmp.Or(d.Backing, &d.Image).Path)
	}
	return g, nil
}
