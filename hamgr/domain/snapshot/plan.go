package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/storage"
)

// The versions of libvirt and QEMU, in libvirt's notation, at which snapshots change.
const (
	externalRevertSince = 9_009_000
	// This QEMU refuses to load memory from a plain file, which libvirt passes to it before pipedMemorySince.
	pipedMemoryQEMU, pipedMemorySince = 11_000_000, 12_001_000
)

// versions returns those of libvirt and QEMU. Tests replace it.
var versions = func(ctx context.Context, h *virt.Host) (library, qemu uint32, err error) {
	both, err := virt.Query(ctx, h, "ask for libvirt's version", func(c *libvirt.Connect) ([2]uint32, error) {
		library, libraryErr := c.GetLibVersion()
		qemu, qemuErr := c.GetVersion()
		return [2]uint32{library, qemu}, errors.Join(libraryErr, qemuErr)
	})
	return both[0], both[1], err
}

// Guest is a guest whose own images are on this host.
type Guest struct {
	Domain  *libvirtxml.Domain // as its present host describes it
	Away    bool               // that is another host
	Running bool
	// Unsavable means that QEMU cannot save its memory, for example because of a host device.
	Unsavable bool
}

// ownDisk is a writable disk, as it will be once the guest runs from its own image.
type ownDisk struct {
	*libvirtxml.DomainDisk
	path, format string // the path is the image's present one, or empty for a network disk
	isFile       bool   // libvirt knows it as a file, rather than as a device or a volume
}

// planner has the facts from which Plan decides.
type planner struct {
	Guest
	host      *virt.Host
	name      string
	snapshots []stored
	disks     []ownDisk
}

// Plan returns the snapshot that a request would create, revert to or delete, or the reason why that cannot work. It
// changes nothing, and the guest may still be on another host or on overlays.
func Plan(ctx context.Context, h *virt.Host, g Guest, q apiv1.SnapshotChangeRequest) (_ apiv1.GuestSnapshot, err error) {
	p := planner{Guest: g, host: h, name: g.Domain.Name}
	if p.snapshots, err = readAll(ctx, h, p.name, g.Domain.UUID); err != nil {
		return apiv1.GuestSnapshot{}, err
	}
	s, missing := find(p.snapshots, p.name, q.Name)
	if q.Action != apiv1.SnapshotCreate && missing != nil {
		return s.GuestSnapshot, missing
	}
	if err := p.findDisks(ctx); err != nil {
		return s.GuestSnapshot, err
	}

	switch {
	case q.Action == apiv1.SnapshotRevert:
		err = p.checkRevert(ctx, s)
	case q.Action == apiv1.SnapshotDelete:
		err = p.checkDelete(s)
	case missing == nil:
		err = apiv1.Failure(apiv1.CodeConflict, "choose another name", "%s already has a snapshot %s", p.name, q.Name)
	default:
		return p.planNew(ctx, q)
	}
	return s.GuestSnapshot, err
}

func refuse(advice, format string, args ...any) error {
	return apiv1.Failure(apiv1.CodeRefused, advice, format, args...)
}

const useBackup = "use hamgr backup and hamgr rollback instead"

func (p *planner) findDisks(ctx context.Context) error {
	own, err := image.OwnImages(p.host, p.Domain.UUID)
	if err != nil {
		return err
	}
	paths := map[string]string{}
	if !p.Away {
		if paths, err = imagesOf(ctx, p.host, p.Domain); err != nil {
			return err
		}
	}

	for _, disk := range guestxml.WritableDisks(p.Domain) {
		path, o := paths[disk.Target.Dev], own[disk.Target.Dev]
		if p.Away {
			if why, err := whyMissing(ctx, o.Location()); why != "" || err != nil {
				return cmp.Or(err, refuse("restore that file, or give the disk a new image with hamgr disks "+shell.Arg(p.name)+" --move DIRECTORY",
					"%s cannot return to the image of disk %s: %s", p.name, disk.Target.Dev, why))
			}
		}
		switch {
		case !p.Away && !p.host.Images.Owns(path):
			format := cmp.Or(disk.Driver, &libvirtxml.DomainDiskDriver{}).Type
			p.disks = append(p.disks, ownDisk{disk, path, format, disk.Source.File != nil})
		case p.Away && o.Path != "" && o.Unfit == "", storage.IsOwnOverlay(path):
			p.disks = append(p.disks, ownDisk{disk, o.Location(), o.Format, !o.Block && o.Source == o.Path})
		default:
			return refuse("give it an image with hamgr disks "+shell.Arg(p.name)+" --move DIRECTORY, or "+useBackup,
				"disk %s of %s is hamgr's copy or overlay, which cannot keep snapshots", disk.Target.Dev, p.name)
		}
	}
	if len(p.disks) == 0 {
		return refuse("", "%s has no writable disk for a snapshot", p.name)
	}
	return nil
}

// planNew chooses the kind of a new snapshot. libvirt can neither delete nor safely revert a mixture of both kinds.
func (p *planner) planNew(ctx context.Context, q apiv1.SnapshotChangeRequest) (apiv1.GuestSnapshot, error) {
	s := apiv1.GuestSnapshot{Name: q.Name, Description: q.Description}
	why := p.whyExternal()
	if s.External = why != ""; !s.External {
		s.Memory = p.Running
		return s, cmp.Or(p.checkTool(), p.checkNameIsFree(ctx, q.Name))
	}

	obstacle, err := p.whyNoExternalRevert(ctx, p.Domain, false)
	if i := slices.IndexFunc(p.snapshots, func(s stored) bool { return s.Current && !s.External }); i >= 0 {
		obstacle = "libvirt cannot combine that with its internal snapshot " + p.snapshots[i].Name
	}
	if obstacle != "" {
		return s, refuse(useBackup, "%s needs an external snapshot because %s, but %s", p.name, why, obstacle)
	}
	return s, cmp.Or(err, p.checkTool())
}

// whyExternal returns "" if the guest can have an internal snapshot.
func (p *planner) whyExternal() string {
	for _, d := range p.disks {
		if d.format != "qcow2" || d.path == "" || d.Snapshot != "" && d.Snapshot != "internal" {
			return "disk " + d.Target.Dev + " cannot hold one"
		}
	}
	switch variables := cmp.Or(p.Domain.OS, &libvirtxml.DomainOS{}).NVRam; {
	case variables != nil && variables.Format != "qcow2":
		return "its UEFI variables are in a raw file"
	case p.Unsavable:
		return "QEMU cannot save its memory"
	case slices.ContainsFunc(p.snapshots, func(s stored) bool { return s.External }):
		return "it has others"
	}
	return ""
}

// whyNoExternalRevert says why libvirt could not revert a definition's disks. It puts an overlay on every one of them,
// but a revert without memory can eject the media meanwhile.
func (p *planner) whyNoExternalRevert(ctx context.Context, d *libvirtxml.Domain, memory bool) (string, error) {
	for _, disk := range guestxml.Devices(d).Disks {
		target := cmp.Or(disk.Target, &libvirtxml.DomainDiskTarget{}).Dev
		own := slices.IndexFunc(p.disks, func(own ownDisk) bool { return own.Target.Dev == target })
		switch {
		case len(guestxml.Chain(&disk)) == 0, disk.Device == "cdrom" && !memory:
		case !guestxml.IsWritable(&disk) || disk.Snapshot == "no":
			return "libvirt's revert would also replace " + target + ", which is not part of it", nil
		case disk.Source.File == nil || own >= 0 && !p.disks[own].isFile:
			return "libvirt can revert only files, and disk " + target + " is a device or a volume", nil
		}
	}

	switch library, qemu, err := versions(ctx, p.host); {
	case err != nil:
		return "", err
	case library < externalRevertSince:
		return "libvirt can revert that only since version 9.9", nil
	case memory && qemu >= pipedMemoryQEMU && library < pipedMemorySince:
		return "libvirt can load its memory into QEMU 11 only since version 12.1", nil
	}
	return "", nil
}

// checkTool looks for the program with which libvirt changes the images of a guest that is off, and completes reverts.
func (p *planner) checkTool() error {
	if _, err := exec.LookPath(imageTool); err != nil {
		return refuse("install it on the host of its images, or "+useBackup, "the snapshots of %s need %s", p.name, imageTool)
	}
	return nil
}

// checkNameIsFree refuses the name of a snapshot that libvirt has forgotten. A revert would find the older one.
func (p *planner) checkNameIsFree(ctx context.Context, name string) error {
	for _, d := range p.disks {
		names, err := image.InternalSnapshots(ctx, d.path)
		if err != nil {
			return fmt.Errorf("list the snapshots in %s: %w", d.path, err)
		}
		if slices.Contains(names, name) {
			return apiv1.Failure(apiv1.CodeConflict, "choose another name",
				"%s already has a snapshot %s, which libvirt does not list", d.path, name)
		}
	}
	return nil
}

func (p *planner) checkDelete(s stored) error {
	children, isAncestor := 0, false
	for _, other := range p.snapshots {
		if other.Parent == s.Name {
			children++
		}
		for above := other; other.Current && above.Parent != ""; {
			isAncestor = isAncestor || above.Parent == s.Name
			above, _ = find(p.snapshots, p.name, above.Parent) // A missing parent ends the search.
		}
	}
	if s.External && (children > 1 || children == 1 && !isAncestor) {
		return refuse("delete those first", "libvirt cannot delete %s, because snapshots that %s does not descend from lie on it",
			s.Name, p.name)
	}
	if p.Running {
		return nil
	}
	return p.checkTool() // Without it, libvirt would forget the snapshot and keep its data.
}

func (p *planner) checkRevert(ctx context.Context, s stored) error {
	if err := p.checkTool(); err != nil {
		return err
	}
	switch why, err := p.whyNoRevert(ctx, s); {
	case err != nil:
		return fmt.Errorf("check whether %s can be reverted: %w", p.name, err)
	case why != "":
		return refuse("the guest is unchanged", "%s cannot be reverted to %s: %s", p.name, s.Name, why)
	}
	return nil
}

func (p *planner) whyNoRevert(ctx context.Context, s stored) (why string, err error) {
	switch {
	case s.PartlyDeleted:
		return "it is partly deleted", nil
	case s.xml.Domain == nil:
		return "it has no definition of the guest", nil
	case s.External && !slices.ContainsFunc(p.snapshots, func(s stored) bool { return s.Current }):
		return "libvirt has no current snapshot, and would crash", nil
	case s.External:
		if why, err = p.whyNoExternalRevert(ctx, s.xml.Domain, s.Memory); why == "" && err == nil {
			why, err = p.whyLosesSnapshot(ctx)
		}
		if why != "" || err != nil {
			return why, err
		}
	}

	start := s.definition(p.name)
	if s.Memory {
		start.Element = s.tree.SelectElement("domain").Copy()
	}
	if found, err := preflight.CheckBoot(ctx, p.host, start.String()); err != nil || found.Err() != nil {
		return fmt.Sprint(found.Err()), err
	}
	if why, err = whyMissing(ctx, s.memoryFile()); why != "" || err != nil {
		return why, err
	}
	paths, err := s.images(ctx, p.host)
	for _, path := range paths {
		if err == nil && why == "" {
			why, err = p.whyNotImage(ctx, s, path)
		}
	}
	return why, err
}

// whyLosesSnapshot looks for a snapshot among the files that libvirt takes for the guest's present ones, and deletes at an
// external revert. It loses track of those when the newest snapshot of a branch is deleted.
func (p *planner) whyLosesSnapshot(ctx context.Context) (string, error) {
	current := p.snapshots[slices.IndexFunc(p.snapshots, func(s stored) bool { return s.Current })].tree
	deleted := cmp.Or(current.SelectElement("revertDisks"), current.SelectElement("disks")).NotNil()
	for _, s := range p.snapshots {
		paths, err := s.images(ctx, p.host)
		if err != nil {
			return "", err
		}
		for _, source := range deleted.FindElements("disk[@snapshot='external']/source[@file]") {
			if slices.Contains(slices.Collect(maps.Values(paths)), source.SelectAttrValue("file", "")) {
				return "libvirt would delete the data of " + s.Name + "; a new snapshot of the present state prevents that", nil
			}
		}
	}
	return "", nil
}

// whyNotImage checks one of the images that have a snapshot's data.
func (p *planner) whyNotImage(ctx context.Context, s stored, path string) (string, error) {
	o, isOwn, err := image.OwnAt(p.host, p.Domain.UUID, path)
	if err != nil {
		return "", err
	}
	if isOwn && !o.Retired { // It gets its name back with the guest.
		path = o.Location()
	}
	below, err := backingFiles(ctx, path)
	if err != nil {
		return "", err
	}
	if why, err := whyMissing(ctx, append(below, path)...); why != "" || err != nil || s.External {
		return why, err
	}

	if path == "" {
		return "one of its disks is on the network", nil
	}
	if names, err := image.InternalSnapshots(ctx, path); err != nil || !slices.Contains(names, s.Name) {
		return path + " does not contain it", err
	}
	for _, d := range p.disks {
		if below, err := backingFiles(ctx, d.path); err != nil || slices.Contains(below, path) {
			return "that would damage the later external snapshots, which lie on " + path, err
		}
	}
	return "", nil
}

// whyMissing names a file that does not exist. It skips what is not a path.
func whyMissing(ctx context.Context, paths ...string) (string, error) {
	for _, path := range paths {
		if !filepath.IsAbs(path) {
			continue
		}
		switch _, err := stat(ctx, path); {
		case errors.Is(err, fs.ErrNotExist):
			return path + " does not exist", nil
		case err != nil:
			return "", err
		}
	}
	return "", nil
}
