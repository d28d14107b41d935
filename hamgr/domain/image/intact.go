package image

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
)

// The images of a guest that is off are copied without a boot, which would show that they are damaged. The copy then takes
// the place of the replica. This file checks the images first. Unlike CheckNewest, it always reads them, because the
// times of a block device do not show every change.

var errTemplateChanged = errors.New("it has changed since the guest's shutdown")

// CheckIntact returns an error unless the images of a guest that is off are known to have the guest's data.
// Errors: virt.ErrNoDomain.
func CheckIntact(ctx context.Context, h *virt.Host, name string) error {
	damage, err := findDamage(ctx, h, name)
	if err != nil || len(damage) == 0 {
		return err
	}
	target := slices.Min(slices.Collect(maps.Keys(damage)))
	for _, wrongImage := range []error{errDataLost, errTemplateChanged, errOlderNamesake, errUnrecognized} {
		if errors.Is(damage[target], wrongImage) {
			return fmt.Errorf("disk %s: %w; bring the right image back, or run hamgr disks %s --keep-older to accept this one",
				target, damage[target], shell.Arg(name))
		}
	}
	return fmt.Errorf("disk %s: %w; make its storage available", target, damage[target])
}

// AddDamage adds the findings of CheckIntact to a report of CheckNewest.
func AddDamage(ctx context.Context, h *virt.Host, report *apiv1.GuestDisks) error {
	known := slices.ContainsFunc(report.Disks, func(d apiv1.DiskFile) bool { return d.Error != "" })
	if report.Running || len(report.Disks) == 0 || known { // Stalled storage would delay the answer again.
		return nil
	}
	damage, err := findDamage(ctx, h, report.Domain)
	for i, d := range report.Disks {
		if found := damage[d.Target]; found != nil {
			report.Disks[i].Error = found.Error()
		}
	}
	return err
}

// findDamage returns what is wrong with the newest images that a guest's definition still has, by their recorded target.
func findDamage(ctx context.Context, h *virt.Host, name string) (map[string]error, error) {
	c := comparison{diskDir: h.Images.Own}
	err := h.WithDomain(ctx, name, "inspect the disks of", func(d *libvirt.Domain) error {
		_, persistent, err := resolvedXML(ctx, h, d)
		if err != nil {
			return err
		}
		c.defined = writableImages(persistent)
		c.record, err = loadRecord(recordPath(h, name))
		return err
	})
	if err != nil {
		return nil, err
	}

	damage, defined := map[string]error{}, slices.Collect(maps.Values(c.defined))
	var mu sync.Mutex
	var reading sync.WaitGroup
	for target, image := range c.record.Disks {
		reading.Go(func() {
			if !filepath.IsAbs(image.Path) || !containsFile(ctx, defined, image.Path) {
				return
			}
			if err := c.checkImage(ctx, image.Path); err != nil {
				mu.Lock()
				defer mu.Unlock()
				damage[target] = err
			}
		})
	}
	reading.Wait()
	return damage, nil
}

// containsFile reports whether one of the images has the path, or leads to the same file.
func containsFile(ctx context.Context, images []Image, path string) bool {
	return slices.ContainsFunc(images, func(i Image) bool { return i.Path == path }) ||
		slices.ContainsFunc(images, func(i Image) bool { return isSameFile(ctx, i.Path, path) })
}

func isSameFile(ctx context.Context, a, b string) bool {
	first, firstErr := statImage(ctx, a)
	second, secondErr := statImage(ctx, b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// checkImage lets an image pass if it is gone, because nothing can be copied from it.
func (c comparison) checkImage(ctx context.Context, path string) error {
	info, answer := c.examine(path)
	if answer.State == storageid.Gone {
		return nil
	}
	last := c.record.Fingerprints[path]
	if answer.State != storageid.Present || len(last.Sums) == 0 {
		return answer.Err
	}

	loss, err := storageid.Once(ctx, storageid.WorkPatience, "read "+path, last.compare)
	if err != nil {
		return err
	}
	if loss.serious() || last.showsDamage(info, loss) {
		return errDataLost
	}
	return checkTemplates(ctx, path, last.Templates)
}

// checkTemplates compares the backing files that an image still has with their earlier state.
func checkTemplates(ctx context.Context, path string, before map[string]fingerprint) error {
	if len(before) == 0 {
		return nil
	}
	chain, err := backingChain(ctx, path)
	if err != nil {
		return err
	}
	for _, template := range chain {
		was, known := before[template]
		if !known {
			continue
		}
		if len(chain) < len(before) { // Deleting an external snapshot writes to the remaining files, but shrinks none.
			if info, err := statImage(ctx, template); err == nil && info.Size() >= was.Content.Size {
				continue
			}
		}
		if err := was.checkUnchanged(ctx); err != nil {
			return fmt.Errorf("its backing file %s: %w", template, err)
		}
	}
	return nil
}

// checkUnchanged lets a template pass that has only been touched or copied.
func (p fingerprint) checkUnchanged(ctx context.Context) error {
	info, err := statImage(ctx, p.Of.Name)
	if err != nil || p.Content.matches(info) || p.Taken == 0 && !info.Mode().IsRegular() {
		return err
	}
	if p.Taken == 0 { // Its data has never been read.
		return errTemplateChanged
	}
	loss, err := storageid.Once(ctx, storageid.WorkPatience, "read "+p.Of.Name, p.compare)
	if err == nil && (loss.changed > 0 || info.Size() != p.Content.Size) {
		return errTemplateChanged
	}
	return err
}

// templatesOf returns the Templates of an image's next fingerprint. They stay as they were at the guest's shutdown. The
// bases of hamgr's overlays have records of their own.
func (c comparison) templatesOf(image Image) map[string]fingerprint {
	if image.Format != "qcow2" || virt.GenerationOf(c.diskDir, image.Path) > 0 {
		return nil
	}
	ctx, last, templates := context.Background(), c.record.Fingerprints[image.Path], map[string]fingerprint{}
	maps.Copy(templates, last.Templates)
	if !last.Content.Final {
		chain, _ := backingChain(ctx, image.Path) // What cannot be found now is not compared later.
		for _, template := range chain {
			if info, err := statImage(ctx, template); err == nil {
				templates[template] = fingerprint{Of: storageid.ID{Name: template}, Content: contentOf(info)}
			}
		}
	}

	for template, was := range templates {
		if was.Taken != 0 || c.atShutdown {
			continue
		}
		if info, err := statImage(ctx, template); err == nil && was.Content.matches(info) {
			if p, err := takeFingerprint(template, info, ""); err == nil { // Otherwise the next check tries again.
				templates[template] = p
			}
		}
	}
	return nilIfEmpty(templates)
}

func backingChain(ctx context.Context, path string) ([]string, error) {
	return storageid.Call(ctx, "the backing files of "+path, func() ([]string, error) { return backingChains([]string{path}) })
}
