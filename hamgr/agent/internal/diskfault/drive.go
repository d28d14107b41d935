package diskfault

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Drive is a replicated disk, and the device through which the guest uses it.
type Drive struct {
	image.Disk
	alias   string
	bus     string
	section string // see sectionOf
}

// Drives returns the drives of a running guest's volumes. Its firmware's volumes have none.
func Drives(info virt.Info, volumes []image.Disk) (drives []Drive) {
	for _, disk := range guestxml.WritableDisks(info.Domain) {
		i := slices.IndexFunc(volumes, func(v image.Disk) bool { return v.Target == disk.Target.Dev })
		if i >= 0 && disk.Alias != nil {
			drives = append(drives, Drive{volumes[i], disk.Alias.Name, disk.Target.Bus, sectionOf(info.Domain, disk)})
		}
	}
	return drives
}

// lacksCounters reports whether only events reveal some of the drive's errors; see virt.Host.FailedRequests.
func (d Drive) lacksCounters() bool { return d.bus != "virtio" && d.bus != "scsi" }
