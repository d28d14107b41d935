package standby

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// change is one difference between a standby and its guest.
type change struct {
	what   string                      // names the changed part in messages, and is unique among the changes
	apply  func(*libvirt.Domain) error // updates the standby; nil if a waiting QEMU cannot be updated
	device *etree.Element              // the new version of a device that apply replaces, or nil
}

// ignoredElements are not compared as a whole. They either have their own comparison, differ without a change by the
// user, or differ in every standby. The guest itself changes its clock, and checkpoints contain that change.
var ignoredElements = []string{
	"devices", "metadata", "seclabel", "currentMemory", "memoryBacking", "cpu", "resource",
	"title", "description", "clock",
}

// changes compares two definitions of a guest.
func changes(was, is guestxml.Tree) (list []change) {
	for _, tag := range childTags(was.Element, is.Element) {
		switch {
		case slices.Contains(ignoredElements, tag), sameElements(was.SelectElements(tag), is.SelectElements(tag)):
		case hostSettings[tag] != nil:
			list = append(list, hostSettingChanges(tag, was.SelectElement(tag), is.SelectElement(tag))...)
		case tag == "throttlegroups":
			list = append(list, throttleGroupChanges(was.SelectElement(tag), is.SelectElement(tag))...)
		default:
			list = append(list, change{what: tag, apply: lifecycleSetter(is.SelectElement(tag).NotNil())})
		}
	}
	list = append(list, metadataChanges(was, is)...)
	for _, tag := range childTags(was.SelectElement("devices").NotNil(), is.SelectElement("devices").NotNil()) {
		before, now := was.Devices(tag), is.Devices(tag)
		if len(before) != len(now) { // QEMU cannot add or remove devices during a session.
			list = append(list, change{what: "its devices of type " + tag})
			continue
		}
		for i := range now {
			list = append(list, deviceChanges(fmt.Sprintf("its %s %d", tag, i+1), before[i], now[i])...)
		}
	}
	return list
}

// childTags returns the distinct names of the children of all parents.
func childTags(parents ...*etree.Element) (tags []string) {
	for _, p := range parents {
		for _, e := range p.ChildElements() {
			if !slices.Contains(tags, e.Tag) {
				tags = append(tags, e.Tag)
			}
		}
	}
	return tags
}

func sameElements(a, b []*etree.Element) bool {
	return slices.EqualFunc(a, b, func(x, y *etree.Element) bool { return guestxml.Text(x) == guestxml.Text(y) })
}

// deviceChanges compares two versions of a device. It ignores the source of a writable disk, which differs by host.
func deviceChanges(what string, was, is *etree.Element) (list []change) {
	was, is = was.Copy(), is.Copy()
	switch is.Tag {
	case "channel": // The state only shows whether a program in the guest has opened the channel.
		was.SelectElement("target").NotNil().RemoveAttr("state")
		is.SelectElement("target").NotNil().RemoveAttr("state")
	case "memballoon": // Cockpit and virt-manager set the period whenever they show a guest's memory.
		if before, period := takeStatsPeriod(was), takeStatsPeriod(is); period != before {
			list = append(list, change{what: "its memory statistics", apply: func(d *libvirt.Domain) error {
				return d.SetMemoryStatsPeriod(period, libvirt.DOMAIN_MEM_LIVE)
			}})
		}
	}
	if guestxml.Text(was) == guestxml.Text(is) {
		return list
	}

	update := func(d *libvirt.Domain) error {
		return d.UpdateDeviceFlags(guestxml.Text(is),
			libvirt.DOMAIN_DEVICE_MODIFY_LIVE|libvirt.DOMAIN_DEVICE_MODIFY_FORCE)
	}
	switch is.Tag {
	case "interface", "graphics":
		return []change{{what, update, is}}
	case "disk":
	default:
		return append(list, change{what: what})
	}

	target := virt.TargetDev(is)
	if image.IsRemovable(is) {
		return []change{{"the medium in " + target, update, is}}
	}
	if !sameElements(was.SelectElements("iotune"), is.SelectElements("iotune")) {
		list = append(list, change{what: "the limits of disk " + target, apply: func(d *libvirt.Domain) error {
			return d.SetBlockIoTune(target, ioTuneParameters(is.SelectElement("iotune")), live)
		}})
	}
	if guestVisiblePart(was) != guestVisiblePart(is) {
		list = append(list, change{what: "disk " + target})
	}
	return list
}

// throttleGroupChanges compares two versions of <throttlegroups>. Either may be nil. A deleted group is ignored, because
// no disk uses it.
func throttleGroupChanges(was, is *etree.Element) (list []change) {
	for _, group := range is.NotNil().ChildElements() {
		unchanged := func(before *etree.Element) bool { return guestxml.Text(before) == guestxml.Text(group) }
		if slices.ContainsFunc(was.NotNil().ChildElements(), unchanged) {
			continue
		}
		name := group.SelectElement("group_name").NotNil().Text()
		list = append(list, change{what: "the throttle group " + name, apply: func(d *libvirt.Domain) error {
			return d.SetThrottleGroup(name, ioTuneParameters(group), live)
		}})
	}
	return list
}

// takeStatsPeriod removes the <stats> of a balloon, and returns their period in seconds, or 0 if there were none.
func takeStatsPeriod(balloon *etree.Element) int {
	period, _ := strconv.Atoi(balloon.SelectElement("stats").NotNil().SelectAttrValue("period", ""))
	guestxml.Put(balloon, "stats", nil)
	return period
}

// guestVisiblePart returns a disk element without its limits and without what describes its storage on one host.
func guestVisiblePart(disk *etree.Element) string {
	disk = disk.Copy()
	disk.RemoveAttr("type")
	for _, name := range []string{"iotune", "source", "driver", "backingStore", "mirror", "auth"} {
		guestxml.Put(disk, name, nil)
	}
	return guestxml.Text(disk)
}

// metadataChanges compares the title, the description and the metadata of other tools.
func metadataChanges(was, is guestxml.Tree) (list []change) {
	set := func(what string, kind libvirt.DomainMetadataType, text, key, space string) {
		list = append(list, change{what: what, apply: func(d *libvirt.Domain) error {
			m, _ := virt.LiveMark(d)
			if kind == libvirt.DOMAIN_METADATA_TITLE && m != nil && m.State == virt.MarkWaiting {
				text = virt.StandbyTitle(is.SelectElement("name").NotNil().Text(), text)
			}
			err := d.SetMetadata(kind, text, key, space, libvirt.DOMAIN_AFFECT_LIVE)
			if text == "" && virt.HasCode(err, libvirt.ERR_NO_DOMAIN_METADATA) {
				return nil
			}
			return err
		}})
	}

	for tag, kind := range map[string]libvirt.DomainMetadataType{
		"title": libvirt.DOMAIN_METADATA_TITLE, "description": libvirt.DOMAIN_METADATA_DESCRIPTION,
	} {
		if now := is.SelectElement(tag).NotNil().Text(); now != was.SelectElement(tag).NotNil().Text() {
			set("its "+tag, kind, now, "", "")
		}
	}

	spaces := map[string]bool{}
	for _, t := range []guestxml.Tree{was, is} {
		for _, e := range t.SelectElement("metadata").NotNil().ChildElements() {
			spaces[e.NamespaceURI()] = true
		}
	}
	for space := range spaces {
		e := is.Own(space)
		if space == virt.MarkNamespace || space == "" || guestxml.Text(e) == guestxml.Text(was.Own(space)) {
			continue
		}
		key, text := "tool", ""
		if e != nil {
			key = cmp.Or(e.Space, key)
			plain := e.Copy()
			plain.Space = ""
			plain.RemoveAttr("xmlns:" + key)
			text = guestxml.Text(plain)
		}
		set("its metadata of "+space, libvirt.DOMAIN_METADATA_ELEMENT, text, key, space)
	}
	return list
}
