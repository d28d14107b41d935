package standby

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// change is one difference between a standby and its guest.
type change struct {
	what  string                      // names the changed part in messages
	apply func(*libvirt.Domain) error // updates the standby; nil if a waiting QEMU cannot be updated
}

// Follow applies to the standby what the user has changed in the running guest, such as a CD-ROM, a bridge, an I/O
// limit or a password. This works through libvirt, because a waiting QEMU still responds. It also works if the standby
// has become the guest meanwhile.
//
// first, last and now are the guest's Info.XML at the standby's start, at the previous call and now. lacks names the
// changes that could not be applied.
func (s *Standby) Follow(ctx context.Context, first, last, now string) (lacks []string, err error) {
	var trees []guestxml.Tree
	for _, text := range []string{first, last, now} {
		t, err := guestxml.ReadTree(text)
		if err != nil {
			return nil, err
		}
		nameTaps(t)
		trees = append(trees, t)
	}
	done := map[string]bool{}
	sinceStart, sinceLast := changes(trees[0], trees[2]), changes(trees[1], trees[2])
	// sinceLast finds the changes that the user has reverted. Those that could not be applied need no reverting.
	sinceLast = slices.DeleteFunc(sinceLast, func(c change) bool { return c.apply == nil })
	for _, c := range append(sinceStart, sinceLast...) {
		if done[c.what] {
			continue
		}
		done[c.what] = true
		if c.apply == nil {
			lacks = append(lacks, c.what)
		} else if err := s.host.WithDomain(ctx, s.Name, "change "+c.what+" of the standby", c.apply); err != nil {
			s.host.Log.Warn("the standby differs from its guest", "domain", s.Name, "what", c.what, "err", err)
			lacks = append(lacks, c.what)
		}
	}
	if !done["its interface"] {
		return lacks, nil
	}
	nics, err := s.attachedNICs(ctx)
	if err == nil {
		s.followed.Store(&nics)
	}
	return lacks, err
}

// CurrentNICs returns the standby's interfaces, with their bridges as of the last Follow.
func (s *Standby) CurrentNICs() []virt.NIC { return slices.Clone(*cmp.Or(s.followed.Load(), &s.NICs)) }

// ignoredElements are not compared as a whole. They either have their own comparison, differ without a change by the
// user, or differ in every standby.
var ignoredElements = []string{
	"devices", "metadata", "seclabel", "currentMemory", "memoryBacking", "cpu", "resource", "title", "description",
}

// changes compares two definitions of a guest.
func changes(was, is guestxml.Tree) (list []change) {
	for _, tag := range childTags(was.Element, is.Element) {
		if !slices.Contains(ignoredElements, tag) && !sameElements(was.SelectElements(tag), is.SelectElements(tag)) {
			list = append(list, change{what: tag})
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
			list = append(list, deviceChanges(tag, before[i], now[i])...)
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
func deviceChanges(tag string, was, is *etree.Element) (list []change) {
	if tag == "channel" { // The state only shows whether a program in the guest has opened the channel.
		was, is = was.Copy(), is.Copy()
		was.SelectElement("target").NotNil().RemoveAttr("state")
		is.SelectElement("target").NotNil().RemoveAttr("state")
	}
	if guestxml.Text(was) == guestxml.Text(is) {
		return nil
	}
	update := func(d *libvirt.Domain) error {
		return d.UpdateDeviceFlags(guestxml.Text(is),
			libvirt.DOMAIN_DEVICE_MODIFY_LIVE|libvirt.DOMAIN_DEVICE_MODIFY_FORCE)
	}
	switch tag {
	case "interface", "graphics":
		return []change{{"its " + tag, update}}
	case "disk":
	default:
		return []change{{what: "its " + tag}}
	}
	target := diskTarget(is)
	if image.IsRemovable(is) {
		return []change{{"the medium in " + target, update}}
	}
	if !sameElements(was.SelectElements("iotune"), is.SelectElements("iotune")) {
		list = append(list, change{"the limits of disk " + target, func(d *libvirt.Domain) error {
			return d.SetBlockIoTune(target, ioTuneParameters(is.SelectElement("iotune")), libvirt.DOMAIN_AFFECT_LIVE)
		}})
	}
	if guestVisiblePart(was) != guestVisiblePart(is) {
		list = append(list, change{what: "disk " + target})
	}
	return list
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

// ioTuneParameters converts an <iotune> element, which may be nil. The basic limits are always set, because only an
// explicit zero removes a limit.
func ioTuneParameters(limits *etree.Element) *libvirt.DomainBlockIoTuneParameters {
	p := &libvirt.DomainBlockIoTuneParameters{
		TotalBytesSecSet: true, ReadBytesSecSet: true, WriteBytesSecSet: true,
		TotalIopsSecSet: true, ReadIopsSecSet: true, WriteIopsSecSet: true,
	}
	v := reflect.ValueOf(p).Elem()
	for _, e := range limits.NotNil().ChildElements() {
		name := ""
		for _, word := range strings.Split(e.Tag, "_") { // total_bytes_sec becomes TotalBytesSec.
			name += strings.ToUpper(word[:1]) + word[1:]
		}
		f, set := v.FieldByName(name), v.FieldByName(name+"Set")
		if !f.IsValid() || !set.IsValid() {
			continue
		}
		set.SetBool(true)
		if f.Kind() == reflect.String {
			f.SetString(e.Text())
		} else if n, err := strconv.ParseUint(strings.TrimSpace(e.Text()), 10, 64); err == nil {
			f.SetUint(n)
		}
	}
	return p
}

// metadataChanges compares the title, the description and the metadata of other tools.
func metadataChanges(was, is guestxml.Tree) (list []change) {
	set := func(what string, kind libvirt.DomainMetadataType, text, key, space string) {
		list = append(list, change{what, func(d *libvirt.Domain) error {
			if m, _ := virt.LiveMark(d); kind == libvirt.DOMAIN_METADATA_TITLE && m != nil && m.State == virt.MarkWaiting {
				text = virt.ReplicaTitle(text)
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
