package definition

import (
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// WithImages returns a guest's definition with other qcow2 files as its disks. files maps targets to paths. An entry
// for image.NVRAMTarget replaces the path of the UEFI variables. The cache and discard settings of the disks are
// preserved. The files come from a backup, so the guest gets a new VM generation ID.
func WithImages(xml string, files map[string]string) (string, error) {
	text, err := virt.UserXML(xml)
	if err != nil {
		return "", err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return "", err
	}

	t.RemoveAttr("id")
	t.RenewGenerationID()
	for _, disk := range t.Devices("disk") {
		path := files[virt.TargetDev(disk)]
		if path == "" {
			continue
		}
		oldDriver := disk.SelectElement("driver").NotNil().Copy()
		image.SetSource(disk, image.Image{Path: path, Format: "qcow2"}, image.Image{})
		for _, setting := range []string{"cache", "discard"} {
			if value := oldDriver.SelectAttrValue(setting, ""); value != "" {
				disk.SelectElement("driver").CreateAttr(setting, value)
			} else {
				disk.SelectElement("driver").RemoveAttr(setting)
			}
		}
	}

	if path := files[image.NVRAMTarget]; path != "" {
		t.SetNVRAMPath(path)
	}
	return t.String(), nil
}
