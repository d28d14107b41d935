package standby

import (
	"cmp"
	"slices"
	"strings"
	"uuid"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// RestoredCopy turns the guest in a backup into another one with the given name, which can run beside it. The copy has
// its own identity, is isolated like a rehearsal, and has no network cards. removed lists the other devices and the
// media that it lacks. The error is ErrNotIsolated if no such copy is possible.
//
// The restore itself gives the copy its images, its UEFI variables, its TPM state and its generation ID.
func RestoredCopy(from definition.FromBackup, name string) (to definition.FromBackup, removed []string, err error) {
	t, err := virt.UserTree(from.XML)
	if err != nil {
		return to, nil, err
	}

	to = from
	to.Name, to.UUID, to.Autostart = name, uuid.New().String(), new(false)
	t.SelectElement("name").NotNil().SetText(to.Name)
	t.SelectElement("uuid").NotNil().SetText(to.UUID)
	virt.Retitle(t, func(string) string { return name + " (restored copy of " + from.Name + ")" }) // virt-manager shows it.
	// Without these elements, SMBIOS reports the domain's UUID and no serial number.
	removeAll(t.Element, "hwuuid", "sysinfo/system/entry[@name='uuid']", "sysinfo/*/entry[@name='serial']")

	// The guest may have dedicated CPUs, NUMA nodes and huge pages.
	removeAll(t.Element, "cputune", "numatune", "memoryBacking", "devices/memory/source/nodemask",
		"devices/memory/source/pagesize", "devices/interface")
	t.SelectElement("vcpu").NotNil().RemoveAttr("cpuset")
	t.FindElement("os/varstore").NotNil().RemoveAttr("path")

	removed = detachSharedDisks(t, from.Targets)
	devices := t.SelectElement("devices").NotNil().ChildElements()
	reachable := slices.DeleteFunc(t.Devices("graphics"), func(e *etree.Element) bool {
		return e.FindElement("listen[@type='none']") != nil
	})
	if err := isolate(t); err != nil {
		return to, nil, err
	}
	for _, display := range reachable {
		listenOnSocket(display)
	}
	for _, e := range devices {
		switch {
		case e.Parent() == nil:
			removed = append(removed, e.Tag)
		case (e.Tag == "serial" || e.Tag == "console") && typeOf(e) == "null":
			e.CreateAttr("type", "pty") // for virsh console
		}
	}
	to.XML = t.String()
	return to, removed, nil
}

// listenOnSocket lets libvirt create a private Unix socket for an isolated display, which virt-manager can reach over SSH.
func listenOnSocket(display *etree.Element) {
	display.SelectElement("listen").NotNil().CreateAttr("type", "socket")
	display.RemoveAttr("defaultMode") // SPICE cannot require TLS without a port for it.
	removeAll(display, "channel")
}

// detachSharedDisks removes the disks and media that are not restored, unless they are read-only files.
func detachSharedDisks(t guestxml.Tree, restored []string) (removed []string) {
	for _, disk := range t.Devices("disk") {
		target, source := virt.TargetDev(disk), guestxml.DiskSource(disk)
		// Other types, such as nvme and vhostuser, have a source without a name.
		empty := source == "" && slices.Contains([]string{"", "file", "block"}, typeOf(disk))
		if slices.Contains(restored, target) || empty || isReadOnlyFile(disk) {
			continue
		}
		removed = append(removed, target+" ("+cmp.Or(source, typeOf(disk))+")")
		if image.IsRemovable(disk) {
			image.Eject(disk)
		} else {
			disk.Remove()
		}
	}
	return removed
}

func isReadOnlyFile(disk *etree.Element) bool {
	return typeOf(disk) == "file" && !guestxml.IsWritableElement(disk) && !strings.HasPrefix(guestxml.DiskSource(disk), "/dev/")
}
