package image

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// After a failover, a guest runs from its replicas, which are raw files. Relocation moves them to storage of the user's
// choice while the guest runs, using libvirt's block copy. The destination is always a new file or volume.

// PlanMove chooses a new file or volume for the requested disk, or else for each disk that hamgr has created, and
// checks that they fit. It never chooses an existing one, except to continue a copy that is already in progress.
func PlanMove(ctx context.Context, h *virt.Host, name string, q apiv1.DiskMoveRequest, origins map[string]core.Origin,
) (plan []apiv1.MovedDisk, err error) {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	list := Disks
	if i.IsOff() {
		list = DisksOff
	} else if !i.Running() {
		return nil, fmt.Errorf("%s is %s; its disks can be moved only while it is running or off", name, i.State)
	}
	to, err := findDestination(ctx, h, name, q)
	if err != nil {
		return nil, err
	}
	to.reserveBases(h, i.Domain)
	disks, err := list(ctx, h, i)
	if err != nil {
		return nil, err
	}
	return movePlanner{guest: i.Domain, images: h.Images, request: q, origins: origins, to: to}.plan(disks)
}

// movePlanner has the facts from which PlanMove chooses.
type movePlanner struct {
	guest   *libvirtxml.Domain
	images  virt.Images
	request apiv1.DiskMoveRequest
	origins map[string]core.Origin
	to      destination
}

// plan chooses the destination of each disk that is to be moved. disks are the guest's writable disks, in the order of
// its XML.
func (p movePlanner) plan(disks []Disk) (plan []apiv1.MovedDisk, err error) {
	q, name := p.request, p.guest.Name
	var needed uint64
	for n, d := range disks {
		m := apiv1.MovedDisk{Target: d.Target, From: d.Image.Path, Total: d.Size, Pool: p.to.pool}
		m.Kept = !p.images.Owns(m.From)
		if q.Disk != d.Target && (q.Disk != "" || m.Kept) || d.Backing != nil { // An overlay is merged instead.
			continue
		}

		disk := guestxml.WritableDisks(p.guest)[n]
		if isEncrypted(disk) && !q.Decrypt {
			return nil, fmt.Errorf("disk %s of %s is encrypted, but its copy would not be; pass --decrypt to accept "+
				"that, or use virsh blockcopy --xml with an <encryption> element", d.Target, name)
		}

		if driver := disk.Driver; p.to.pageCache && driver != nil && BypassesCache(driver.Cache) { // The copy inherits it.
			return nil, fmt.Errorf("disk %s of %s has cache='%s', but %s does not support direct I/O; choose another "+
				"destination, or change the cache mode with virsh edit, and shut the guest down and start it",
				d.Target, name, driver.Cache, q.Dir)
		}

		if job := disk.Mirror; job != nil && job.Source != nil && job.Format != nil { // a copy in progress
			m.To, m.Format, m.Started = SourceID(job.Source), job.Format.Type, true
			if !SameImage(m.To, p.to.nameOf(filepath.Base(m.To))) {
				return nil, fmt.Errorf("disk %s of %s is already being copied to %s", d.Target, name, m.To)
			}
		} else {
			if err := guestxml.CheckIOThreads(p.guest, d.Target).Err(); err != nil {
				return nil, err
			}
			m.To, m.Format = p.choose(d, m.Kept)
			needed += p.to.spaceFor(d)
		}
		plan = append(plan, m)
	}

	switch {
	case q.Disk != "" && len(plan) == 0:
		return nil, fmt.Errorf("%s has no writable disk %q, or that is an overlay on shared storage", name, q.Disk)
	case needed > p.to.free:
		return nil, fmt.Errorf("the disks of %s need %d MiB, and %s has %d MiB free",
			name, needed>>20, q.Dir, p.to.free>>20)
	}
	return plan, nil
}

// choose returns the name and the format of a disk's new image.
func (p movePlanner) choose(d Disk, usersOwn bool) (to, format string) {
	origin, defaultName := p.origins[d.Target], p.guest.Name+"-"+d.Target
	switch {
	case p.to.ceph != nil:
		return p.to.nameOf(uniqueImageName(defaultName)), "raw"
	case p.to.volumes:
		return unusedPath(p.to.dir, volumeName(defaultName, origin), p.to.taken), "raw"
	case usersOwn:
		origin = core.Origin{Path: d.Image.Path, Format: d.Image.Format}
	}

	if format := p.request.Format; format != "" && format != origin.Format {
		origin = core.Origin{Format: format}
	}
	return chooseFile(p.to.dir, defaultName, origin, p.to.taken)
}

// isEncrypted reports whether QEMU decrypts the disk's image or one of its backing images.
func isEncrypted(disk *libvirtxml.DomainDisk) bool {
	encrypted := func(s *libvirtxml.DomainDiskSource) bool { return s.Encryption != nil }
	return disk.Encryption != nil || slices.ContainsFunc(guestxml.Chain(disk), encrypted)
}
