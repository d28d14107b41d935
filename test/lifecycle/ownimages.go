package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/testbed"
)

// asideSuffix ends the name of an image that is set aside.
const asideSuffix = ".hamgr-base"

// ownImage is a file of a guest's owner, as opposed to one of hamgr's copies.
type ownImage struct{ host, path string }

// ownImages has the image that each disk has last run from, by target. A guest has to return to it.
type ownImages map[string]ownImage

// isCopy reports whether hamgr has chosen a path.
func isCopy(path string) bool {
	return strings.HasPrefix(path, testbed.DiskDir+"/") || strings.HasSuffix(filepath.Dir(path), storage.PoolSuffix)
}

// observe checks the files in the definition of a guest on a host, and notes those of its owner.
func (m ownImages) observe(host string, paths map[string]string) error {
	for target, path := range paths {
		if own := m[target]; own.host == host && path != own.path {
			return fmt.Errorf("its disk %s is %s, although %s has its own image %s", target, path, host, own.path)
		}
		if !isCopy(path) {
			m[target] = ownImage{host, path}
		}
	}
	return nil
}

// checkOwnImages fails if a guest has not returned to an image on its host, or if an image that it has left
// still has its name. Not even a link may have that.
func (c *cluster) checkOwnImages(ctx context.Context, g *guest) error {
	paths, err := c.definedFiles(ctx, g)
	if err != nil {
		return err
	}
	if g.copies.own == nil {
		g.copies.own = ownImages{}
	}
	err = g.copies.own.observe(g.host, paths)
	for _, own := range g.copies.own {
		if own.host == g.host {
			continue
		}
		script := fmt.Sprintf("! test -L %s && ! test -e %[1]s", own.path)
		if _, failure := c.output(ctx, own.host, script); failure != nil {
			err = errors.Join(err, fmt.Errorf("the outdated %s on %s is not set aside: %w", own.path, own.host, failure))
		}
	}
	return err
}

// definedDisks returns the disks that a guest was created with, from the definition for its next start.
func (c *cluster) definedDisks(ctx context.Context, g *guest) ([]libvirtxml.DomainDisk, error) {
	text, err := c.output(ctx, g.host, "virsh dumpxml --inactive "+g.name)
	var domain libvirtxml.Domain
	if err := errors.Join(err, domain.Unmarshal(text)); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(domain.Devices.Disks, func(disk libvirtxml.DomainDisk) bool {
		return disk.Source == nil || strings.HasPrefix(disk.Serial, g.name+"-d") // The latter is a data disk.
	}), nil
}

// definedFiles returns the files of those disks, by target. It omits block devices.
func (c *cluster) definedFiles(ctx context.Context, g *guest) (map[string]string, error) {
	disks, err := c.definedDisks(ctx, g)
	paths := map[string]string{}
	for _, disk := range disks {
		switch source := disk.Source; {
		case source.File != nil:
			paths[disk.Target.Dev] = source.File.File
		case source.Volume != nil:
			paths[disk.Target.Dev] = filepath.Join(testbed.PoolDir(source.Volume.Pool), source.Volume.Volume)
		}
	}
	return paths, err
}
