package definition

import (
	"errors"
	"slices"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// mergeNext returns hello.NextXML with the disks and the VM generation ID that the guest has on this host. It also
// returns the disks of that definition that have no replica.
func mergeNext(hello wire.Hello, local guestxml.Tree) (next guestxml.Tree, unreplicated []*etree.Element, err error) {
	if next, err = guestxml.ReadTree(hello.NextXML); err != nil {
		return next, nil, err
	}
	previous, err := guestxml.ReadTree(hello.DomainXML)
	if err != nil {
		return next, nil, err
	}

	textOf := func(t guestxml.Tree, tag string) string { return t.SelectElement(tag).NotNil().Text() }
	if textOf(next, "name") != textOf(local, "name") || textOf(next, "uuid") != textOf(local, "uuid") {
		return next, nil, errors.New("the definition belongs to a different guest")
	}
	if id := textOf(local, "genid"); id != textOf(previous, "genid") {
		next.SelectElement("genid").NotNil().SetText(id)
	}

	// A disk is recognized by its image first, because a change of its bus also changes its target. A disk with a known
	// target and another image gets the replica too, because that image may be outdated.
	sameTarget := func(a, b *etree.Element) bool { return virt.TargetDev(a) == virt.TargetDev(b) }
	unreplicated = next.Devices("disk")
	unmatched := slices.Clone(hello.Disks)
	for _, same := range []func(a, b *etree.Element) bool{sameImage, sameTarget} {
		unmatched = slices.DeleteFunc(unmatched, func(d wire.Disk) bool {
			was, is := disksAt(previous, d.Target), disksAt(local, d.Target)
			i := slices.IndexFunc(unreplicated, func(e *etree.Element) bool {
				return len(was) > 0 && len(is) > 0 && same(was[0], e)
			})
			if i >= 0 {
				copyStorage(unreplicated[i], is[0])
				unreplicated = slices.Delete(unreplicated, i, i+1)
			}
			return i >= 0
		})
	}
	return next, unreplicated, nil
}

// disksAt returns the disks with a target. A valid definition has at most one.
func disksAt(t guestxml.Tree, target string) []*etree.Element {
	return slices.DeleteFunc(t.Devices("disk"), func(disk *etree.Element) bool {
		return virt.TargetDev(disk) != target
	})
}

func sameImage(a, b *etree.Element) bool {
	a, b = a.SelectElement("source").NotNil(), b.SelectElement("source").NotNil()
	return !slices.ContainsFunc([]string{"file", "dev", "pool", "volume", "protocol", "name"}, func(key string) bool {
		return a.SelectAttrValue(key, "") != b.SelectAttrValue(key, "")
	})
}

// copyStorage points a disk at the file of a former replica.
func copyStorage(disk, from *etree.Element) {
	image.SetSource(disk, image.Image{
		Path:   from.SelectElement("source").NotNil().SelectAttrValue("file", ""),
		Format: from.SelectElement("driver").NotNil().SelectAttrValue("type", ""),
	})
	guestxml.Put(disk, "backingStore", virt.CopyElement(from.SelectElement("backingStore")))
}
