package image

import (
	"context"
	"path/filepath"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// SetSource changes a <disk> element to use the given file, without changing what the guest sees. If the file is an
// overlay, backing has the images below it, as WithTemplates returns them.
func SetSource(disk *etree.Element, file Image, backing ...Image) {
	guestxml.Put(disk, "source", etree.NewElement("source"))
	setPath(disk.SelectElement("source"), file.Path, false)
	guestxml.Put(disk, "backingStore", backingStore(backing))
	driver := disk.SelectElement("driver")
	if driver == nil {
		driver = disk.CreateElement("driver")
	}
	driver.CreateAttr("name", "qemu")
	driver.CreateAttr("type", file.Format)
	setCacheMode(driver, file)
	driver.CreateAttr("discard", "unmap")
	// These settings applied to the previous image.
	driver.RemoveAttr("copy_on_read")
	driver.RemoveAttr("discard_no_unref")
	guestxml.Put(driver, "metadata_cache", nil)
	guestxml.Put(disk, "mirror", nil)
	guestxml.Put(disk, "auth", nil)
}

// WithTemplates returns the backing image of an overlay, followed by its own backing files. The list ends before one
// that is not a local image of a known format, or that cannot be read now. libvirt then looks for the rest itself.
func WithTemplates(ctx context.Context, backing Image) ([]Image, error) {
	chain, err := readChain(ctx, backing)
	if len(chain) == 0 {
		return nil, err
	}
	return chain, nil
}

// readChain is WithTemplates, but also returns the error that has ended the list early.
func readChain(ctx context.Context, backing Image) ([]Image, error) {
	if err := FillInode(ctx, &backing); err != nil {
		return nil, err
	}
	chain := []Image{backing}
	for above := backing; above.Format == "qcow2" && filepath.IsAbs(above.Path) && len(chain) < storage.MaxChain; {
		path := above.Path
		below, err := storageid.Call(ctx, "the template of "+path, func() (Image, error) {
			return asuser.Read(path, templateOf)
		})
		if err != nil || below.Path == "" {
			return chain, err
		}
		if err := FillInode(ctx, &below); err != nil {
			return chain, err
		}
		chain, above = append(chain, below), below
	}
	return chain, nil
}

func templateOf(path string) (template Image, err error) {
	if template.Path, err = storage.BackingPath(path); template.Path != "" {
		template.Format, err = storage.BaseFormat(path)
	}
	return template, err
}

// backingStore returns the <backingStore> element for a chain of backing images. libvirt could find them itself, but
// AppArmor lets QEMU read only the files that the XML lists, and the helper that writes those rules may be unable to
// read the overlay. libvirt would also take a device for a file. The chain stays open below any format but raw.
func backingStore(chain []Image) *etree.Element {
	if len(chain) == 0 || chain[0].Format == "" || !filepath.IsAbs(chain[0].Path) {
		return nil
	}
	e, backing := etree.NewElement("backingStore"), chain[0]
	e.CreateElement("format").CreateAttr("type", backing.Format)
	setPath(e.CreateElement("source"), backing.Path, backing.Inode == 0) // FillInode sets it only for regular files.
	if backing.Format == "raw" {
		e.CreateElement("backingStore") // An empty element ends the chain.
	} else if below := backingStore(chain[1:]); below != nil {
		e.AddChild(below)
	}
	return e
}

// setCacheMode replaces the cache mode that the user configured. Replicas bypass the page cache if they can, because
// libvirt and QEMU would have to flush it before the guest could run. A write-through disk must stay write-through,
// because its guest does not send flushes.
func setCacheMode(driver *etree.Element, file Image) {
	direct, cached := "none", "writeback"
	if isWriteThrough(driver) {
		direct, cached = "directsync", "writethrough"
	}
	if allowsDirectIO(file) {
		driver.CreateAttr("cache", direct)
		return
	}
	driver.CreateAttr("cache", cached)
	if driver.SelectAttrValue("io", "") == "native" { // libvirt refuses it without direct I/O.
		driver.RemoveAttr("io")
	}
}

func isWriteThrough(driver *etree.Element) bool {
	cache := driver.SelectAttrValue("cache", "")
	return cache == "writethrough" || cache == "directsync"
}
