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

// While a guest is protected, people change what libvirt changes without a restart: the medium in a drive, the bridge of an interface, a limit, a password. A standby has the
// guest as it was when it was made. libvirt changes it in the same way, as its QEMU answers while it waits for its state.

// change is one thing that a standby has otherwise than its guest.
type change struct {
	what string
	do   func(*libvirt.Domain) error // nil: nothing changes that in a QEMU that waits
}

// Follow has a waiting standby have what its guest has now. The XML is the guest's Info.XML: when the standby was made, when it was followed last, and now. lacks names what stays
// as it was at first. A standby that runs meanwhile is the guest, and gets the same.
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
	differs, since := changes(trees[0], trees[2]), changes(trees[1], trees[2])
	since = slices.DeleteFunc(since, func(c change) bool { return c.do == nil }) // it is among the others, or again as it was at first
	for _, c := range append(differs, since...) {
		if done[c.what] {
			continue
		}
		done[c.what] = true
		if c.do == nil {
			lacks = append(lacks, c.what)
		} else if err := s.host.WithDomain(ctx, s.Name, "change "+c.what+" of the standby", c.do); err != nil {
			s.host.Log.Warn("the standby differs from its guest", "domain", s.Name, "what", c.what, "err", err)
			lacks = append(lacks, c.what)
		}
	}
	d, err := trees[2].Domain()
	if err != nil {
		return lacks, err
	}
	for _, n := range virt.NICsOf(d) {
		s.bridges.Store(n.Tap, n.Bridge)
	}
	return lacks, nil
}

// CurrentNICs are the standby's, in the bridges in which they are now.
func (s *Standby) CurrentNICs() []virt.NIC {
	list := slices.Clone(s.NICs)
	for i := range list {
		if bridge, ok := s.bridges.Load(list[i].Tap); ok && bridge != "" {
			list[i].Bridge = bridge.(string)
		}
	}
	return list
}

// ofNoGuest are elements that differ although nobody has changed the guest, or of which a standby has its own.
var ofNoGuest = []string{"devices", "metadata", "seclabel", "currentMemory", "memoryBacking", "cpu", "resource", "title", "description"}

func changes(was, is guestxml.Tree) (list []change) {
	for _, tag := range tagsOf(was.Element, is.Element) {
		if !slices.Contains(ofNoGuest, tag) && !sameElements(was.SelectElements(tag), is.SelectElements(tag)) {
			list = append(list, change{what: tag})
		}
	}
	list = append(list, notes(was, is)...)
	for _, tag := range tagsOf(was.SelectElement("devices").NotNil(), is.SelectElement("devices").NotNil()) {
		before, now := was.Devices(tag), is.Devices(tag)
		if len(before) != len(now) { // QEMU takes none away or in while it makes checkpoints
			list = append(list, change{what: "its devices of type " + tag})
			continue
		}
		for i := range now {
			list = append(list, deviceChanges(tag, before[i], now[i])...)
		}
	}
	return list
}

func tagsOf(parents ...*etree.Element) (tags []string) {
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

// deviceChanges compares a device with what it was. Where the disks are that a guest writes to is each host's own.
func deviceChanges(tag string, was, is *etree.Element) (list []change) {
	if tag == "channel" { // libvirt says whether somebody in the guest listens
		was, is = was.Copy(), is.Copy()
		was.SelectElement("target").NotNil().RemoveAttr("state")
		is.SelectElement("target").NotNil().RemoveAttr("state")
	}
	if guestxml.Text(was) == guestxml.Text(is) {
		return nil
	}
	update := func(d *libvirt.Domain) error {
		return d.UpdateDeviceFlags(guestxml.Text(is), libvirt.DOMAIN_DEVICE_MODIFY_LIVE|libvirt.DOMAIN_DEVICE_MODIFY_FORCE)
	}
	switch tag {
	case "interface", "graphics":
		return []change{{"its " + tag, update}}
	case "disk":
	default:
		return []change{{what: "its " + tag}}
	}
	target := is.SelectElement("target").NotNil().SelectAttrValue("dev", "")
	if image.IsRemovable(is) {
		return []change{{"the medium in " + target, update}}
	}
	if limits := is.SelectElement("iotune"); !sameElements(was.SelectElements("iotune"), is.SelectElements("iotune")) {
		list = append(list, change{"the limits of disk " + target, func(d *libvirt.Domain) error {
			return d.SetBlockIoTune(target, tuneOf(limits), libvirt.DOMAIN_AFFECT_LIVE)
		}})
	}
	was, is = was.Copy(), is.Copy()
	for _, e := range []*etree.Element{was, is} {
		e.RemoveAttr("type")
		for _, own := range []string{"iotune", "source", "driver", "backingStore", "mirror", "auth"} {
			guestxml.Put(e, own, nil)
		}
	}
	if guestxml.Text(was) != guestxml.Text(is) {
		list = append(list, change{what: "disk " + target})
	}
	return list
}

// tuneOf are a disk's limits. libvirt takes 0 for none.
func tuneOf(limits *etree.Element) *libvirt.DomainBlockIoTuneParameters {
	p := &libvirt.DomainBlockIoTuneParameters{TotalBytesSecSet: true, ReadBytesSecSet: true, WriteBytesSecSet: true, TotalIopsSecSet: true, ReadIopsSecSet: true, WriteIopsSecSet: true}
	v := reflect.ValueOf(p).Elem()
	for _, e := range limits.NotNil().ChildElements() {
		name := ""
		for _, word := range strings.Split(e.Tag, "_") { // total_bytes_sec is TotalBytesSec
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

// notes are what people and tools have written into the definition for themselves.
func notes(was, is guestxml.Tree) (list []change) {
	set := func(what string, kind libvirt.DomainMetadataType, text, key, space string) {
		list = append(list, change{what, func(d *libvirt.Domain) error {
			err := d.SetMetadata(kind, text, key, space, libvirt.DOMAIN_AFFECT_LIVE)
			if text == "" && virt.HasCode(err, libvirt.ERR_NO_DOMAIN_METADATA) {
				return nil
			}
			return err
		}})
	}
	for tag, kind := range map[string]libvirt.DomainMetadataType{"title": libvirt.DOMAIN_METADATA_TITLE, "description": libvirt.DOMAIN_METADATA_DESCRIPTION} {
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
