package image

import (
	"context"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// A definition can name an image as a file, as a block device or as a volume of a storage pool, at any depth of a
// backing chain. This file reduces those forms to paths, so that other code does not have to know about pools.

// Resolved returns a view of a domain in which each local volume is a file or a block device, and each set-aside
// image below an overlay has its present name. The view is valid only on this host, and must not be defined. After an
// error, the result is d itself. d may be nil.
func Resolved(ctx context.Context, h *virt.Host, d *libvirtxml.Domain) (*libvirtxml.Domain, error) {
	isIndirect := func(s *libvirtxml.DomainDiskSource) bool {
		return s.Volume != nil || storage.IsOwnOverlay(SourceName(s))
	}
	if !slices.ContainsFunc(sourcesOf(d), isIndirect) {
		return d, nil
	}
	t := guestxml.Tree{Element: guestxml.Build("domain", d)}
	for _, b := range basesIn(h, t) {
		setPath(b.source, b.Location(), b.Block)
	}
	if err := ResolveTree(ctx, h, t); err != nil {
		return d, err
	}
	view, err := t.Domain()
	if err != nil {
		return d, err
	}
	return view, nil
}

// resolvedXML returns the results of virt.LiveAndPersistent, both Resolved.
func resolvedXML(ctx context.Context, h *virt.Host, d *libvirt.Domain) (live, next *libvirtxml.Domain, _ error) {
	live, next, err := virt.LiveAndPersistent(d)
	if err != nil {
		return nil, nil, err
	}
	if live, err = Resolved(ctx, h, live); err != nil {
		return nil, nil, err
	}
	next, err = Resolved(ctx, h, next)
	return live, next, err
}

// ResolveTree is Resolved for a tree, which it changes in place.
func ResolveTree(ctx context.Context, h *virt.Host, t guestxml.Tree) error {
	for _, source := range t.FindElements("devices/disk//source[@pool]") {
		// In an untrusted definition, libvirt may read a prefixed attribute differently than this program.
		prefixed := slices.ContainsFunc(slices.Concat(source.Attr, source.Parent().Attr),
			func(a etree.Attr) bool { return a.Space != "" })
		if prefixed || source.Parent().SelectAttrValue("type", "") != "volume" {
			continue
		}
		at, err := volume.Locate(ctx, h, nameOf(source))
		if err != nil {
			return err
		}
		if at.Path != "" {
			setPath(source, at.Path, at.Block)
		}
	}
	return nil
}

// setPath makes a <source> element refer to a file or a block device.
func setPath(source *etree.Element, path string, block bool) {
	for _, attribute := range []string{"file", "dev", "pool", "volume", "mode"} {
		source.RemoveAttr(attribute)
	}
	kind, attribute := "file", "file"
	if block {
		kind, attribute = "block", "dev"
	}
	source.Parent().CreateAttr("type", kind)
	source.CreateAttr(attribute, path)
}
