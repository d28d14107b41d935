package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/storageid"
)

// On hamgr's copies, a disk has hamgr's settings (SetSource), and libvirt gives the image below an overlay to QEMU's user
// for good. This file records the owner's settings, and restores them when the guest is back on its image.

// ownerAttribute is where libvirt remembers the owner of an image, as +UID:+GID, until the guest stops.
const ownerAttribute = "trusted.libvirt.security.dac"

// RecordSettings adds the settings of the images that a guest runs from to the result of RecordOwn.
func RecordSettings(ctx context.Context, h *virt.Host, name, uuid string) error {
	if images, err := OwnImages(h, uuid); len(images) == 0 {
		return err
	}
	_, defined, err := h.ReadDefinition(ctx, name)
	if err != nil {
		return err
	}
	return editOwn(ctx, h, uuid, func(e *ownEdit) error {
		for i := range e.Images {
			if o := &e.Images[i]; !o.IsAside && !o.Retired {
				o.recordSettings(ctx, defined)
			}
		}
		return e.save()
	})
}

// recordSettings takes them from the guest's persistent definition, and from the image. Those that it does not find stay as
// they were.
func (o *Own) recordSettings(ctx context.Context, defined guestxml.Tree) {
	if disk := diskIn(defined, o.Target); disk != nil && o.Is(nameOf(disk.SelectElement("source").NotNil())) {
		settings := etree.NewElement("disk")
		for _, name := range []string{"driver", "source", "backingStore"} {
			guestxml.Put(settings, name, virt.CopyElement(disk.SelectElement(name)))
		}
		o.Settings = guestxml.Text(settings)
	}
	if o.Block || o.onNetwork() {
		return
	}
	owner, err := storageid.Call(ctx, o.Path, func() (string, error) {
		value := make([]byte, 64)
		n, err := unix.Getxattr(o.Path, ownerAttribute, value)
		return string(value[:max(n, 0)]), err
	})
	if err == nil {
		o.Owner = owner
	}
}

// diskIn returns nil if a definition has no such disk.
func diskIn(t guestxml.Tree, target string) *etree.Element {
	disks := t.FindElements("devices/disk")
	if i := slices.IndexFunc(disks, func(disk *etree.Element) bool { return virt.TargetDev(disk) == target }); i >= 0 {
		return disks[i]
	}
	return nil
}

// setting returns an element of the owner's <disk>, or nil if that is not known.
func (o Own) setting(name string) *etree.Element {
	t, err := guestxml.ReadTree(o.Settings)
	if err != nil {
		return nil
	}
	return t.SelectElement(name)
}

// nameInUse returns the name for the definition of a guest that is off, once the image is no longer set aside.
func (o Own) nameInUse() string { return cmp.Or(o.Aside, o.Source, o.Path) }

// setSource makes a <source> element name the image as the owner did, or by its path or its set-aside name.
func (o Own) setSource(source *etree.Element, name string) {
	if owners := o.setting("source"); owners != nil {
		for _, child := range source.ChildElements() {
			source.RemoveChild(child)
		}
		for _, child := range owners.ChildElements() {
			source.AddChild(child)
		}
		for _, a := range owners.Attr {
			source.CreateAttr(a.Key, a.Value)
		}
	}
	setPath(source, name, o.Block)
	if pool, volume, _ := strings.Cut(name, "/"); pool != "" {
		source.RemoveAttr("file")
		source.RemoveAttr("dev")
		source.Parent().CreateAttr("type", "volume")
		source.CreateAttr("pool", pool)
		source.CreateAttr("volume", volume)
	}
}

// useOwnersName also gives the overlay the owner's setting for discards. The image inherits that, and a merge would
// otherwise punch holes into a preallocated one. A running guest cannot change it.
func (b definedBase) useOwnersName() {
	b.setSource(b.source, b.Path)
	b.source.RemoveAttr("startupPolicy") // Only a disk can have one.
	if owners := b.setting("driver"); owners != nil {
		copyAttributes(b.source.Parent().Parent().SelectElement("driver").NotNil(), owners, "discard")
	}
}

// keepsVolumesSince is the first libvirt that does not look up a running guest's volumes again when it restarts. Earlier
// ones would kill the guest while its image is set aside. Tests replace it.
var keepsVolumesSince uint32 = 9_009_000

// refreshPool makes libvirt list the volumes that a pool has now. Tests replace it.
var refreshPool = func(ctx context.Context, h *virt.Host, name string) error {
	return withPool(ctx, h, name, func(p storagePool) error { return p.Refresh(0) })
}

// useOwnersVolume names a lent image as the volume of a pool, if the owner did and libvirt can find it. Both definitions
// must agree on that, or libvirt puts an external snapshot only into the live one.
func (b definedBase) useOwnersVolume(ctx context.Context, h *virt.Host) {
	pool, _, _ := strings.Cut(b.Source, "/")
	if pool == "" {
		return
	}
	if version, err := h.Version(ctx); err != nil || version < keepsVolumesSince {
		return
	}
	isListed := func() bool {
		at, err := volume.Locate(ctx, h, b.Source)
		return err == nil && len(at.Missing) == 0 && b.Is(at.Path)
	}
	if isListed() || refreshPool(ctx, h, pool) == nil && isListed() {
		b.setSource(b.source, b.Source)
		b.source.RemoveAttr("startupPolicy")
	}
}

func copyAttributes(to, from *etree.Element, keys ...string) {
	for _, key := range keys {
		if a := from.SelectAttr(key); a != nil {
			to.CreateAttr(key, a.Value)
		} else {
			to.RemoveAttr(key)
		}
	}
}

// attach points a <disk> element at the image, under one of its names. It undoes SetSource, except for the settings that the
// owner has changed since.
func (o Own) attach(ctx context.Context, disk *etree.Element, name, format string) {
	o.setSource(disk.SelectElement("source"), name)
	guestxml.Put(disk, "backingStore", o.templates(ctx, format))
	driver, owners := disk.SelectElement("driver").NotNil(), o.setting("driver")
	driver.CreateAttr("type", format)
	if owners == nil {
		return
	}

	ours := []string{"none", "writeback"}
	if isWriteThrough(owners) {
		ours = []string{"directsync", "writethrough"}
	}
	if slices.Contains(ours, driver.SelectAttrValue("cache", "")) {
		copyAttributes(driver, owners, "cache")
		if driver.SelectAttr("io") == nil || driver.SelectAttrValue("io", "") == "native" { // That depends on the cache.
			copyAttributes(driver, owners, "io")
		}
	}
	if driver.SelectAttrValue("discard", "") == "unmap" {
		copyAttributes(driver, owners, "discard")
	}
	copyAttributes(driver, owners, "copy_on_read", "discard_no_unref")
	guestxml.Put(driver, "metadata_cache", owners.SelectElement("metadata_cache"))
}

// templates returns the <backingStore> element for an image that the guest returns to, if the owner's definition had one.
// After an external snapshot, AppArmor allows only the listed files. They come from the image, because the record may be older.
func (o Own) templates(ctx context.Context, format string) *etree.Element {
	if o.setting("backingStore").NotNil().SelectElement("source") == nil {
		return nil
	}
	// The storage is busy after a merge. libvirt itself looks for the files that still cannot be read.
	chain, _ := patiently(ctx, func() ([]Image, error) {
		return readChain(ctx, Image{Path: cmp.Or(o.Aside, o.Path), Format: format})
	})
	if len(chain) == 0 {
		return nil
	}
	return backingStore(chain[1:])
}

// restoreOwner gives a file back to its owner, or has libvirt do that when the guest stops.
func (o Own) restoreOwner(ctx context.Context, path string) error {
	var uid, gid int
	if _, unknown := fmt.Sscanf(o.Owner, "+%d:+%d", &uid, &gid); unknown != nil {
		return nil //nolint:nilerr // libvirt remembers no owners on this storage.
	}
	unused := checkUnlocked(ctx, path) == nil
	return changeStorage(ctx, path, func() error {
		f, err := safepath.OpenFile(path, os.O_RDONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := unix.Fsetxattr(int(f.Fd()), ownerAttribute, []byte(o.Owner), unix.XATTR_REPLACE); !unused && err != nil {
			return fmt.Errorf("record the owner of %s: %w", path, err)
		}
		if unused {
			return f.Chown(uid, gid)
		}
		return nil
	})
}

// alignNames looks after a guest whose QEMU knows its image by a set-aside name, which is the image's or that of a link
// from an earlier release. libvirt puts an external snapshot only into the live definition unless both have the same name,
// so the persistent one keeps that name too, until the guest is off. former is the set-aside name that the image has, or has
// just lost.
func (e *ownEdit) alignNames(ctx context.Context, o *Own, former string) error {
	g, err := lookUpGuest(ctx, e.host, e.uuid)
	if err != nil || g.live[o.Target] == g.next[o.Target] {
		return err
	}
	text, t, err := e.host.ReadDefinition(ctx, g.name)
	if err != nil {
		return err
	}
	disk := diskIn(t, o.Target)
	if disk == nil {
		return nil
	}
	source := disk.SelectElement("source").NotNil()
	defined, live := nameOf(source), g.live[o.Target]

	switch {
	case defined == "":
		return nil
	case live != "" && (live == o.Aside || live == o.Link) && o.Is(defined):
		setPath(source, live, o.Block)
	case g.live == nil && !g.saved && (defined == o.Link || defined == former && !g.inSnapshot):
		if err := e.restoreName(ctx, o); errors.Is(err, errNameTaken) {
			return nil
		} else if err != nil {
			return err
		}
		o.Aside = ""
		o.setSource(source, o.nameInUse())
		if err := e.host.Redefine(ctx, g.name, text, t.String()); err != nil {
			return err
		}
		renamed := func(path string) bool { return path == defined }
		return changeRecord(ctx, e.host, g.name, func(r *diskRecord) {
			r.replace(o.Target, Image{Path: o.Path, Format: r.Disks[o.Target].Format}, renamed, defined)
		})
	default:
		return nil
	}
	return e.host.Redefine(ctx, g.name, text, t.String())
}

// definedGuest is how a guest on this host names its images.
type definedGuest struct {
	name              string            // empty if libvirt does not know it
	live, next        map[string]string // the names of its images by target; live is nil if it is off
	saved, inSnapshot bool              // it has saved memory; a snapshot has a set-aside name
}

func namesIn(d *libvirtxml.Domain) map[string]string {
	names := map[string]string{}
	for _, disk := range guestxml.WritableDisks(d) {
		names[disk.Target.Dev] = SourceID(disk.Source)
	}
	return names
}

func lookUpGuest(ctx context.Context, h *virt.Host, uuid string) (definedGuest, error) {
	g, err := virt.Query(ctx, h, "look up the guest "+uuid, func(c *libvirt.Connect) (g definedGuest, _ error) {
		d, err := c.LookupDomainByUUIDString(uuid)
		if err != nil {
			return g, err
		}
		defer d.Free()
		live, persistent, err := virt.LiveAndPersistent(d)
		if err != nil {
			return g, err
		}
		if g.name, g.next = persistent.Name, namesIn(persistent); live != nil {
			g.live = namesIn(live)
			return g, nil
		}

		snapshots, err := d.ListAllSnapshots(0)
		for _, s := range snapshots {
			text, unread := s.GetXMLDesc(0)
			if strings.Contains(text, asideMark) {
				g.inSnapshot = true
			}
			err = errors.Join(err, unread, s.Free())
		}
		saved, unknown := d.HasManagedSaveImage(0)
		g.saved = saved
		return g, errors.Join(err, unknown)
	})
	if virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
		return definedGuest{}, nil
	}
	return g, err
}
