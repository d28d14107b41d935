package preflight

import (
	"cmp"
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// Needs is what a guest requires of a host that is to run it. Its field Around has the fingerprints of the setup on the
// guest's host; see hostSetup.
type Needs = apiv1.Needs

// NeedsOf returns the needs of a guest on this host. Unless copyShared is set, its disks on shared storage
// are described as they will be with overlays. It fails while another block job, such as a backup, is running.
func NeedsOf(ctx context.Context, h *virt.Host, i virt.Info, copyShared bool) (n Needs, err error) {
	n = Needs{XML: i.XML, QEMUVersion: i.QEMUVersion}
	n.Disks, err = replicatedDisks(ctx, h, i, copyShared)
	if err != nil {
		return n, err
	}
	n.Files, err = describeFiles(ctx, h, i)
	if err != nil {
		return n, err
	}
	n.Blocks = RAMBlocks(ctx, h, i.Name)
	n.PinnedCPUs = pinnedCPUs(virt.Sysfs, i.Domain)
	if !guestxml.HasPlainMemory(i.Domain) { // Other hosts cannot tell the page size from the definition.
		n.SpecialMemory, n.HugePageSize = true, DefaultHugePageSize()
	}

	n.Around, err = hostSetup(ctx, h, i.Domain)
	if err != nil || i.IsOff() { // A guest that is off boots on any CPU that its definition allows.
		return n, err
	}
	on, err := Platform(ctx, h, i)
	n.HostCPU, n.GuestCPU = on.HostCPU, on.GuestCPU
	return n, err
}

// These need a QEMU. Tests replace them.
var disksOff, jobsOfOthers = image.DisksOff, foreignBlockJobs

// replicatedDisks returns the guest's writable disks as a backup host will receive them.
func replicatedDisks(ctx context.Context, h *virt.Host, i virt.Info, copyShared bool) ([]image.Disk, error) {
	if i.IsOff() {
		disks, err := disksOff(ctx, h, i)
		if err := cmp.Or(err, image.CheckOverlaid(disks, copyShared)); err != nil {
			return nil, err
		}
		return withSharedImages(ctx, disks, copyShared)
	}

	jobs, err := jobsOfOthers(ctx, h, i)
	if err != nil {
		return nil, err
	}
	if len(jobs) > 0 {
		return nil, jobs.Err()
	}
	disks, err := image.Disks(ctx, h, i)
	if err != nil {
		return nil, err
	}
	return withSharedImages(ctx, disks, copyShared)
}

// withSharedImages adds the overlays that the disks will get, and identifies the image below each overlay.
func withSharedImages(ctx context.Context, disks []image.Disk, copyShared bool) ([]image.Disk, error) {
	for n := range disks {
		if !copyShared {
			disks[n] = disks[n].Overlaid()
		}
		if disks[n].Backing == nil {
			continue
		}
		if err := identifyShared(ctx, disks[n].Backing, storageid.Identify); err != nil {
			return nil, err
		}
	}
	return disks, nil
}
