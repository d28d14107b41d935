package diskfault

import (
	"reflect"
	"slices"

	"libvirt.org/go/libvirtxml"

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
	device  string // see deviceOf
}

// Drives returns the drives of a running guest's volumes. Its firmware's volumes have none.
func Drives(info virt.Info, volumes []image.Disk) (drives []Drive) {
	for _, disk := range guestxml.WritableDisks(info.Domain) {
		i := slices.IndexFunc(volumes, func(v image.Disk) bool { return v.Target == disk.Target.Dev })
		if i >= 0 && disk.Alias != nil {
			drives = append(drives, Drive{
				volumes[i], disk.Alias.Name, disk.Target.Bus, sectionOf(info.Domain, disk), deviceOf(info.Domain, disk),
			})
		}
	}
	return drives
}

// deviceOf returns the alias of the device that has a disk's queues: its SCSI controller, or the disk itself.
func deviceOf(domain *libvirtxml.Domain, disk *libvirtxml.DomainDisk) string {
	if disk.Target.Bus != "scsi" || disk.Address == nil || disk.Address.Drive == nil {
		return disk.Alias.Name
	}
	for _, c := range guestxml.Devices(domain).Controllers {
		if c.Type == "scsi" && c.Alias != nil && reflect.DeepEqual(c.Index, disk.Address.Drive.Controller) {
			return c.Alias.Name
		}
	}
	return disk.Alias.Name
}

// lacksCounters reports whether only events reveal some of the drive's errors; see virt.Host.FailedRequests.
func (d Drive) lacksCounters() bool { return d.bus != "virtio" && d.bus != "scsi" }
