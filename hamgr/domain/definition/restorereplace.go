package definition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// A rollback gives the restored images the names of the guest's own. It renames all old images before any new one, so an
// interruption leaves the guest with its old disks, with its new ones, or unable to start, but never with some of each.
// The dated names are recorded first, beside the copy of the definition that refers to them.

// replacedName is the file with the []ReplacedImage of one rollback.
const replacedName = "images.json"

// ReplacedImage is an own image of a guest that a rollback has given a dated name.
type ReplacedImage struct {
	Guest    string `json:"guest"`
	UUID     string `json:"uuid"`
	Target   string `json:"target"`
	Path     string `json:"path"`
	Original string `json:"original"` // the name that it had
}

// KeepDir returns the FromBackup.KeepDir of a host.
func KeepDir(dataDir string) string { return filepath.Join(dataDir, "before-restore") }

// ReplacedImages returns the images that rollbacks have replaced, with each guest's from old to new. Their owner may have
// deleted them since.
func ReplacedImages(keepDir string) (all []ReplacedImage, err error) {
	entries, err := os.ReadDir(keepDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() }) {
		images, _, unread := durable.Record[[]ReplacedImage](filepath.Join(keepDir, e.Name(), replacedName)).Load()
		if _, unreadable := errors.AsType[*fs.PathError](unread); unreadable { // A damaged record stays so.
			err = errors.Join(err, unread)
		}
		all = append(all, images...)
	}
	return all, err
}

// Places returns the places of the guest's own images on this host, for the disks that the backup has. here says whether
// the guest is on this host.
func (p *RestorePlan) Places(ctx context.Context, here bool) (map[string]image.Place, error) {
	if p.current == "" {
		return nil, nil
	}
	places, err := image.Places(ctx, p.host, p.from.UUID, p.current, here)
	maps.DeleteFunc(places, func(target string, _ image.Place) bool {
		return !slices.Contains(p.from.Targets, target) || disksAt(p.tree, target)[0].FindElement(".//encryption") != nil
	})
	return places, err
}

// TakePlaces makes Install give the images these names. Each image must be in the directory of its place.
func (p *RestorePlan) TakePlaces(places map[string]image.Place) { p.places = places }

// planReplacements decides which images get the names of their places. The others keep the names that they have.
func (p *RestorePlan) planReplacements(ctx context.Context, images map[string]string) error {
	p.replacements = map[string]*image.Replacement{}
	if len(p.places) == 0 {
		return nil
	}
	current, err := guestxml.ReadTree(p.current)
	if err == nil {
		err = image.ResolveTree(ctx, p.host, current)
	}
	if err != nil {
		return err
	}
	earlier, unread := ReplacedImages(p.from.KeepDir)

	for target, place := range p.places {
		disks := disksAt(current, target)
		if len(disks) != 1 {
			continue
		}
		r, err := place.Replacement(ctx, p.host, p.from.UUID, guestxml.DiskSource(disks[0]), images[target])
		if err == nil && r.Kept == "" { // The snapshots could not follow an image whose dated name is unknown.
			err = unread
		}
		if err != nil {
			p.warn("the restored image of %s is not named %s: %v", target, place.Path, err)
			continue
		}
		for _, e := range slices.Backward(earlier) { // An interrupted rollback may have renamed the image already.
			if r.Kept != "" || e.UUID != p.from.UUID || e.Original != r.Path {
				continue
			}
			if _, err := os.Stat(e.Path); !errors.Is(err, fs.ErrNotExist) {
				r.Kept = e.Path
			}
		}
		p.replacements[target] = r
	}
	return nil
}

// withPlaces makes a new definition use the names that its images are about to get.
func (p *RestorePlan) withPlaces(text string) (string, error) {
	if len(p.replacements) == 0 {
		return text, nil
	}
	t, err := guestxml.ReadTree(text)
	current, currentErr := guestxml.ReadTree(p.current)
	if err := errors.Join(err, currentErr); err != nil {
		return "", err
	}
	for target, r := range p.replacements {
		r.Attach(disksAt(t, target)[0], disksAt(current, target)[0])
	}
	return t.String(), nil
}

// previousDefinition returns the current definition with the names that its images are about to get.
func (p *RestorePlan) previousDefinition(ctx context.Context) (string, error) {
	t, err := guestxml.ReadTree(p.current)
	if err != nil {
		return "", err
	}
	if changed, err := p.repoint(ctx, t.Element, (*image.Replacement).PointAtKept); !changed || err != nil {
		return p.current, err
	}
	return t.String(), nil
}

// replaceImages records the dated names beside r.Definition, and exchanges the images.
func (p *RestorePlan) replaceImages(ctx context.Context, r *Replaced) error {
	if len(p.replacements) == 0 {
		return nil
	}
	var record []ReplacedImage
	r.Images = map[string]string{}
	for _, target := range slices.Sorted(maps.Keys(p.replacements)) {
		if next := p.replacements[target]; next.Old != "" {
			record = append(record, ReplacedImage{p.from.Name, p.from.UUID, target, next.Kept, next.Path})
			r.Images[target] = next.Kept
		}
	}
	if err := durable.Record[[]ReplacedImage](r.imagesRecord()).Store(record); err != nil {
		return fmt.Errorf("record the replaced images: %w", err)
	}

	for _, next := range p.replacements {
		if err := next.Retire(ctx); err != nil {
			return err
		}
	}
	// A snapshot's data stays in the old image. A revert to the new one would stop the guest, and then fail.
	if err := p.repointSnapshots(ctx, (*image.Replacement).PointAtKept); err != nil {
		return err
	}
	for _, next := range p.replacements {
		if err := next.Complete(ctx, p.host); err != nil {
			return err
		}
	}
	return nil
}

// Images returns the present names of the images that Install was given.
func (p *RestorePlan) Images(given map[string]string) map[string]string {
	images := maps.Clone(given)
	for target, r := range p.replacements {
		images[target] = r.Path
	}
	return images
}

// putImagesBack undoes replaceImages. No old image gets its name back while a new one still has its place.
func (p *RestorePlan) putImagesBack(ctx context.Context) (err error) {
	for _, r := range p.replacements {
		err = errors.Join(err, r.Withdraw(ctx))
	}
	if err != nil {
		return err
	}
	for _, r := range p.replacements {
		err = errors.Join(err, r.Undo(ctx, p.host))
	}
	if err != nil || len(p.replacements) == 0 {
		return err
	}
	return p.repointSnapshots(ctx, (*image.Replacement).PointBack)
}

func (r Replaced) imagesRecord() string {
	return filepath.Join(filepath.Dir(r.Definition), replacedName)
}

// pointer is a method of image.Replacement that changes the references to its image.
type pointer func(*image.Replacement, context.Context, *virt.Host, *etree.Element) (changed bool, err error)

func (p *RestorePlan) repoint(ctx context.Context, e *etree.Element, point pointer) (changed bool, _ error) {
	for _, r := range p.replacements {
		found, err := point(r, ctx, p.host, e)
		if err != nil {
			return false, err
		}
		changed = changed || found
	}
	return changed, nil
}

func (p *RestorePlan) repointSnapshots(ctx context.Context, point pointer) error {
	var unknown error
	err := EditSnapshots(ctx, p.host, p.from.Name, func(e *etree.Element) bool {
		changed, err := p.repoint(ctx, e, point)
		unknown = cmp.Or(unknown, err)
		return changed
	})
	if err != nil { // After a timeout, the function may still be running.
		return err
	}
	return unknown
}
