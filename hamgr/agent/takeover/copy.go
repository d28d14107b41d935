package takeover

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// promotedCopy is a former replica with a guest's newest disks.
type promotedCopy struct {
	dir      string
	unclean  bool
	hello    *wire.Hello            // nil if the guest's description has been removed
	disks    map[string]image.Image // by target
	bases    storage.Bases
	firmware map[string]string // the paths of the UEFI variables and the TPM state, by target
}

// readCopy returns false for overlays that were created for the guest on its primary, and have never been a replica.
func readCopy(n *node.Node, dir string) (c promotedCopy, promoted bool) {
	info := n.Disks().Inspect(dir)
	c = promotedCopy{dir: dir, hello: info.Hello, disks: map[string]image.Image{}, firmware: map[string]string{}}
	c.unclean, c.bases = info.State == storage.Unclean, info.Bases
	for _, path := range info.Files {
		format := strings.TrimPrefix(filepath.Ext(path), ".")
		target := strings.TrimSuffix(filepath.Base(path), "."+format)
		switch {
		case format != "raw" && format != "qcow2", storage.IsOwnOverlay(path):
		case image.IsFirmwareTarget(target):
			c.firmware[target] = path
		default:
			c.disks[target] = image.Image{Path: path, Format: format}
		}
	}
	for _, base := range info.Bases {
		c.disks[base.Target] = image.Image{Path: storage.ImageIn(dir, base.Target), Format: "qcow2"}
	}
	return c, info.Commit.Session != "" || !info.HasOverlay()
}

// previousDefinition returns the definition that the guest had on its previous host, with the disks of the copy.
func (c promotedCopy) previousDefinition(ctx context.Context) (guestxml.Tree, error) {
	t, err := virt.UserTree(c.hello.DomainXML)
	if err != nil {
		return t, err
	}
	t.RemoveAttr("id")

	// A path from another host may lead to somebody else's data here.
	d, err := t.Domain()
	if err != nil {
		return t, err
	}
	for _, disk := range guestxml.WritableDisks(d) {
		if _, copied := c.disks[disk.Target.Dev]; !copied {
			return t, fmt.Errorf("disk %s is missing from %s", disk.Target.Dev, c.dir)
		}
	}
	return t, c.attachDisks(ctx, t)
}

// attachDisks points the disks of a definition at the copy's images with the same targets.
func (c promotedCopy) attachDisks(ctx context.Context, t guestxml.Tree) error {
	for _, disk := range t.Devices("disk") {
		target := virt.TargetDev(disk)
		file, copied := c.disks[target]
		if !copied {
			continue
		}
		backing, err := image.WithTemplates(ctx, c.backingOf(target))
		if err != nil {
			return fmt.Errorf("examine the backing image of %s: %w", target, err)
		}
		image.SetSource(disk, file, backing...)
	}
	return nil
}

// backingOf returns the image below an overlay. If that is unknown, libvirt finds it in the overlay's header.
func (c promotedCopy) backingOf(target string) image.Image {
	if base, isOverlay := c.bases.Of(target); isOverlay {
		return image.Image{Path: base.File, Format: base.Format}
	}
	if c.hello == nil {
		return image.Image{}
	}
	for _, d := range c.hello.Disks {
		if d.Target == target && d.Backing != nil {
			return image.Image{Path: d.Backing.File, Format: d.Backing.Format}
		}
	}
	return image.Image{}
}
