package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/testbed"
)

// checkLabels repeats the comparison, because the guest needs a moment to notice a new disk.
func (c *cluster) checkLabels(ctx context.Context, g *guest, booted bool) error {
	return c.eventually(ctx, func() error {
		var labels map[string]string
		if err := c.ask(ctx, g, "/disk/labels", &labels); err != nil {
			return err
		}
		return g.data.observe(labels, booted, g.mayLose)
	})
}

func (c *cluster) checkDefinedDisks(ctx context.Context, g *guest) error {
	text, err := c.output(ctx, g.host, "virsh dumpxml --inactive "+g.name)
	var domain libvirtxml.Domain
	if err := errors.Join(err, domain.Unmarshal(text)); err != nil {
		return err
	}
	images := map[string]string{}
	for _, disk := range domain.Devices.Disks {
		if disk.Serial != "" && disk.Source != nil && disk.Source.File != nil {
			images[disk.Serial] = disk.Source.File.File
		}
	}
	return g.data.observeDefinition(g.host, images)
}

// searchScript prints FILE:LABEL for each image of a data disk. A file may be deleted during the search.
const searchScript = `find /var/lib/hamgr/disks ` + imageDir + ` -type f \( -size -3M -o -name 'vd[w-z].own.qcow2' \) \
-exec grep -aoH 'lifecycle [a-z0-9-]* [0-9]*\.' {} + || true`

// checkKeptDisks fails if the last write to a disk that is not attached exists on no host, or if it exists only in
// disk_dir and hamgr disks does not show where.
func (c *cluster) checkKeptDisks(ctx context.Context) error {
	files := map[string][]string{} // by label
	for _, host := range c.bed.Nodes() {
		text, err := c.output(ctx, host, searchScript)
		if err != nil {
			return err
		}
		for line := range strings.Lines(text) {
			file, label, _ := strings.Cut(strings.TrimSpace(line), ":")
			files[label] = append(files[label], file)
		}
	}
	return c.eachGuest(ctx, func(ctx context.Context, g *guest) error {
		labels := slices.Clone(g.data.kept)
		for _, d := range g.data.list {
			if !d.live {
				labels = append(labels, d.label())
			}
		}
		if len(labels) == 0 {
			return nil
		}
		listing, err := c.output(ctx, g.host, "hamgr disks "+g.name)
		if err != nil {
			return err
		}
		return findLabels(labels, files, listing)
	})
}

func findLabels(labels []string, files map[string][]string, listing string) error {
	findable := func(file string) bool {
		return strings.HasPrefix(file, imageDir) || strings.Contains(listing, filepath.Dir(file))
	}
	for _, label := range labels {
		if len(files[label]) == 0 {
			return fmt.Errorf("no host has the image with the label %q any more", label)
		}
		if !slices.ContainsFunc(files[label], findable) {
			return fmt.Errorf("hamgr disks does not list the label %q, which is in %q", label, files[label])
		}
	}
	return nil
}

// checkImages has qemu-img check all qcow2 images: those of the owner, the overlays and the backups.
func (c *cluster) checkImages(ctx context.Context) error {
	return inParallel(c.bed.Nodes(), func(host string) error {
		dirs := []string{imageDir, testbed.DiskDir, testbed.PoolDir(volumePool), testbed.PoolDir(filePool)}
		if host == "h1" {
			dirs = append(dirs, shareDir)
		}
		images, err := c.bed.CheckImages(ctx, host, nil, dirs...)
		c.log.Printf("%s: %d images have passed qemu-img check", host, images)
		return err
	})
}
