package definition

import (
	"path/filepath"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// WithImages returns a guest's definition with other files as its disks, which are qcow2 unless they end in .raw. files
// maps targets to paths. An entry for image.NVRAMTarget replaces the path of the UEFI variables. The cache and discard
// settings of the disks are preserved, except for direct I/O where a file does not allow it. The files come from a
// backup, so the guest gets a new VM generation ID.
func WithImages(xml string, files map[string]string) (string, error) {
	t, err := virt.UserTree(xml)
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
		format := "qcow2"
		if filepath.Ext(path) == ".raw" {
			format = "raw"
		}
		image.SetSource(disk, image.Image{Path: path, Format: format})
		driver, preserved := disk.SelectElement("driver"), []string{"discard"}
		if isDirect(driver) || !isDirect(oldDriver) {
			preserved = append(preserved, "cache")
		}
		for _, setting := range preserved {
			if value := oldDriver.SelectAttrValue(setting, ""); value != "" {
				driver.CreateAttr(setting, value)
			} else {
				driver.RemoveAttr(setting)
			}
		}
	}

	if path := files[image.NVRAMTarget]; path != "" {
		t.SetNVRAMPath(path)
	}
	return t.String(), nil
}

func isDirect(driver *etree.Element) bool {
	return image.BypassesCache(driver.SelectAttrValue("cache", ""))
}
