package guestdifferences

import (
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
)

// has returns a condition that holds if the guest's XML has an element at one of the paths.
func has(paths ...string) func(Guest) bool {
	return func(g Guest) bool {
		return slices.ContainsFunc(paths, func(path string) bool { return g.Domain.FindElement(path) != nil })
	}
}

// lacksAgent reports whether the guest has no channel for the guest agent, or has not opened it. The channel of a
// guest that is off has no state, and proves nothing, because virt-install always adds one.
func lacksAgent(g Guest) bool {
	channel := g.Domain.FindElement("devices/channel/target[@name='org.qemu.guest_agent.0']")
	return channel == nil || channel.SelectAttrValue("state", "") != "connected"
}

func hasWritableDisk(g Guest) bool {
	return slices.ContainsFunc(g.Domain.FindElements("devices/disk[@device='disk']"), func(disk *etree.Element) bool {
		return disk.SelectElement("readonly") == nil
	})
}

// The conditions about memory describe what a guest loses when it continues in its replica's memfd, which is shared and
// fully allocated.

func hasPrivateMemory(g Guest) bool {
	return !has("memoryBacking/hugepages", "memoryBacking/access[@mode='shared']", "memoryBacking/source[@type='memfd']")(g)
}

func hasMergeableMemory(g Guest) bool {
	return hasPrivateMemory(g) && !has("memoryBacking/nosharepages")(g)
}

func hasSwappableMemory(g Guest) bool {
	return !has("memoryBacking/hugepages", "memoryBacking/locked")(g)
}

func allocatesOnDemand(g Guest) bool {
	return hasSwappableMemory(g) && !has("memoryBacking/allocation[@mode='immediate']")(g)
}

var (
	hasThrottleFilter = has("devices/disk/throttlefilters/throttlefilter")
	hasDeviceLimit    = has("blkiotune/device/read_bytes_sec", "blkiotune/device/write_bytes_sec",
		"blkiotune/device/read_iops_sec", "blkiotune/device/write_iops_sec")
)

// hasCPUQuota reports whether any of QEMU's threads has a quota. A negative one means no limit.
func hasCPUQuota(g Guest) bool {
	const unlimited = 1<<44 - 1 // what virsh schedinfo shows for a thread without a quota
	return slices.ContainsFunc(g.Domain.FindElements("cputune/*"), func(e *etree.Element) bool {
		quota, _ := strconv.ParseInt(e.Text(), 10, 64) // libvirt has written the number.
		return strings.HasSuffix(e.Tag, "quota") && quota > 0 && quota < unlimited
	})
}

func usesKVM(g Guest) bool { return g.Domain.SelectAttrValue("type", "") == "kvm" }

// hasFixedEndpoint reports whether the owner has chosen a port, a socket or a device of the host for a display or a
// character device. The sockets of channels are not counted, because libvirt's own also have a path.
var hasFixedEndpoint = has("devices/graphics[@autoport='no']", "devices/*[@type='tcp']", "devices/*[@type='udp']",
	"devices/*[@type='dev']", "devices/*[@type='pipe']", "devices/serial[@type='unix']")
