package definition

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// MakePersistent has a definition outlive the guest. The user's own one stays, unless it would start the guest
// from a disk of former times. So would memory that libvirt has saved here before.
func MakePersistent(h *virt.Host, c *libvirt.Connect, d *libvirt.Domain) error {
	if saved, err := d.HasManagedSaveImage(0); err != nil {
		return err
	} else if saved {
		if err := PreserveSavedMemory(h, d); err != nil {
			return err
		}
		if err := d.ManagedSaveRemove(0); err != nil {
			return err
		}
	}
	text, err := virt.DomainXML(d, libvirt.DOMAIN_XML_SECURE|libvirt.DOMAIN_XML_MIGRATABLE)
	if err != nil {
		return err
	}
	if defined, err := d.IsPersistent(); err != nil {
		return err
	} else if defined {
		there, err := virt.ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE)
		if err != nil {
			return err
		}
		now, err := guestxml.Parse(text)
		if err != nil || maps.Equal(image.FilesByTarget(there), image.FilesByTarget(now)) {
			return err
		}
	}
	if text, err = virt.UserXML(text); err != nil {
		return err
	}
	return virt.DefineXML(c, text)
}

// An older copy of a guest may be defined here, with memory that libvirt has saved and the variables of its firmware. When the guest runs here, its own
// take their place. Unless they are what the guest itself has left here, they are kept beside, under a name with their time.

// savedDir is where libvirt saves the memory of its domains (virsh managedsave).
const savedDir = "/var/lib/libvirt/qemu/save"

// PreserveSavedMemory is called before saved memory is removed. virsh restore takes what it keeps.
func PreserveSavedMemory(h *virt.Host, d *libvirt.Domain) error {
	saved, err := d.HasManagedSaveImage(0)
	if err != nil || !saved {
		return err
	}
	name, err := d.GetName()
	if err != nil {
		return err
	}
	uuid, err := d.GetUUIDString()
	if err != nil {
		return err
	}
	return keepAside(h, uuid, filepath.Join(savedDir, name+".save"), os.Link)
}

// PreserveNVRAM is called before those of a replica are written to the same file.
func PreserveNVRAM(h *virt.Host, d *libvirtxml.Domain) error {
	file := guestxml.VariablesFile(d)
	if file == "" || file == loadRecord(h, d.UUID).NVRAM {
		return nil
	}
	return keepAside(h, d.UUID, file, func(file, kept string) error {
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		return durable.Replace(kept, data)
	})
}

func keepAside(h *virt.Host, uuid, file string, as func(file, kept string) error) error {
	if noted, _ := IsRecorded(h, uuid); noted {
		return nil
	}
	info, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	kept := file + info.ModTime().Format(".20060102-150405")
	if _, err := os.Lstat(kept); !errors.Is(err, fs.ErrNotExist) {
		return err // it was kept before
	}
	if err := as(file, kept); err != nil {
		return err
	}
	h.Log.Warn("renamed a file of an older copy of the guest, to keep it", "file", file, "kept", kept)
	return nil
}
