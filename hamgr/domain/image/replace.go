package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/storageid"
)

// A rollback gives a restored image the name of the guest's own, and gives that one a dated name. Both are renames within
// one directory, so they need no space and overwrite nothing.

// Place is the name and the format of a guest's own image file on this host.
type Place struct {
	Path   string // as the guest's definition has it when the guest runs from the image
	Name   string // the file, without a link in front of it
	Format string
	// Left means that the guest runs from a copy or from an overlay.
	Left bool

	own Own // zero if the image has no record
}

// Places returns the places of a guest's own images that a new file can take, by target. definition is the guest's
// present one, and here says whether it is on this host. Devices and encrypted images have no such place.
func Places(ctx context.Context, h *virt.Host, uuid, definition string, here bool) (map[string]Place, error) {
	recorded, err := OwnImages(h, uuid)
	if err != nil {
		return nil, err
	}
	t, err := guestxml.ReadTree(definition)
	if err == nil && here {
		err = ResolveTree(ctx, h, t)
	}
	if err != nil {
		return nil, err
	}

	places := map[string]Place{}
	for _, disk := range t.Devices("disk") {
		o := recorded[virt.TargetDev(disk)]
		p := Place{Path: o.Path, Name: o.Name, Format: o.Format, Left: true, own: o}
		if o.Format == "file" { // libvirt has opened a raw image without a format driver.
			p.Format = "raw"
		}
		if path := nameOf(disk.SelectElement("source").NotNil()); here && !h.Images.Owns(path) {
			p.Path, p.Format, p.Left = path, disk.SelectElement("driver").NotNil().SelectAttrValue("type", "raw"), false
			if !o.Is(path) {
				p.Name, p.own = "", Own{}
			}
		}
		special := func(tag string) bool { return disk.FindElement(".//"+tag) != nil }
		if !guestxml.IsWritableElement(disk) || p.Format != "raw" && p.Format != "qcow2" ||
			slices.ContainsFunc([]string{"encryption", "slices", "dataStore", "shareable"}, special) {
			continue
		}
		switch found, err := p.find(ctx); {
		case err != nil:
			return nil, fmt.Errorf("examine the image of disk %s: %w", virt.TargetDev(disk), err)
		case found:
			places[virt.TargetDev(disk)] = p
		}
	}
	return places, nil
}

// find sets Name for an image that the guest runs from, and reports whether a new file can take that name.
func (p *Place) find(ctx context.Context) (bool, error) {
	if !p.Left {
		if name, err := nameToChange(ctx, p.Path); err == nil {
			p.Name = name
		} else if !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	if p.Name == "" {
		return false, nil
	}
	found, err := isFile(ctx, p.Name)
	if !found && err == nil && p.own.IsAside {
		found, err = isFile(ctx, p.own.Aside)
	}
	if found || err != nil {
		return found, err
	}
	// Without its image, the directory may be an empty mount point.
	return !p.own.Block && storageid.Resolve(ctx, p.own.ID).State == storageid.Gone, nil
}

// isFile reports whether path leads to a regular file. It returns an error if that is unknown.
func isFile(ctx context.Context, path string) (bool, error) {
	info, err := statImage(ctx, path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && info.Mode().IsRegular(), err
}

// Replacement exchanges a guest's own image for a new file in the same directory.
type Replacement struct {
	Place
	New  string // the new file, before it gets the name
	Old  string // the own image, before it gets a dated name; empty if it is gone, or keeps the name that it has
	Kept string // where the own image is afterwards; empty if it is gone

	retired, placed renaming
}

// Replacement plans to give a file the place's name. The guest must be off, and defined is the image that its definition
// has for the disk.
func (p Place) Replacement(ctx context.Context, h *virt.Host, uuid, defined, file string) (*Replacement, error) {
	if h.Images.Owns(defined) && filepath.Ext(defined) != ".raw" {
		return nil, errors.New("the guest's overlay lies on the present one")
	}
	if p.Left = h.Images.Owns(defined); !p.Left && defined != p.Path && defined != p.Name {
		return nil, errors.New("the guest has been given another one meanwhile")
	}
	if used, err := usedByOthers(ctx, h, uuid, p.Name); used || err != nil {
		return nil, cmp.Or(err, errors.New("another guest uses the present one"))
	}

	r := &Replacement{Place: p, New: file}
	free, err := isFree(ctx, p.Name)
	switch {
	case err != nil:
		return nil, err
	case !free:
		r.Old = p.Name
	case p.own.IsAside:
		if found, err := isFile(ctx, p.own.Aside); !found {
			return r, err
		}
		above, err := OverlaysOn(ctx, h, uuid, p.own)
		used, useErr := usedByOthers(ctx, h, uuid, p.own.Aside)
		if len(above) > 0 || used || errors.Join(err, useErr) != nil { // They would not find it under a dated name.
			r.Kept = p.own.Aside
			return r, nil
		}
		r.Old = p.own.Aside
	default:
		return r, nil
	}

	for at := time.Now(); ; at = at.Add(time.Second) {
		r.Kept = datedName(p.Name, at)
		if entry, err := lookAt(ctx, r.Kept); err != nil || !entry.exists {
			return r, err
		}
	}
}

// isFree reports whether nothing has a name, except for the dangling link that release level 14 gave a set-aside image.
func isFree(ctx context.Context, path string) (bool, error) {
	_, err := statImage(ctx, path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return false, err
}

// datedName turns web1.qcow2 into web1-before-20270109T101500Z.qcow2. It shortens a name that would be too long.
func datedName(path string, at time.Time) string {
	const longestExtension = len(".qcow2")
	dir, name := filepath.Split(path)
	suffix := at.UTC().Format("-before-20060102T150405Z")
	if extension := filepath.Ext(name); len(extension) <= longestExtension {
		name, suffix = strings.TrimSuffix(name, extension), suffix+extension
	}
	return dir + strings.ToValidUTF8(name[:min(len(name), unix.NAME_MAX-len(suffix))], "") + suffix
}

// usedByOthers reports whether a domain other than the given guest has an image as a disk or as a backing file.
// The backing files of set-aside images count too.
func usedByOthers(ctx context.Context, h *virt.Host, uuid, path string) (bool, error) {
	op := "find the users of " + path
	all, err := virt.Bounded(ctx, op, func() (definitions, error) { return listDefinitions(ctx, h, "") })
	if err != nil {
		return false, err
	}
	others := slices.DeleteFunc(all.current, func(d *libvirtxml.Domain) bool {
		return d == nil || d.UUID == uuid || virt.StandsInFor(d.Name) == uuid || d.Name == virt.TrialName(uuid)
	})
	return storageid.Once(ctx, storageid.WorkPatience, op, func() (bool, error) {
		paths := referencedPaths(others...)
		left, recordErr := ownWithBacking(h)
		backing, err := backingChains(append(left, paths...))
		err = errors.Join(recordErr, err)
		used := withLinkTargets(append(paths, backing...))
		return slices.ContainsFunc(withLinkTargets([]string{path}), func(p string) bool { return anyWithin(used, p) }), err
	})
}

// Retire gives the own image its dated name, and gives the new file its owner and its mode.
func (r *Replacement) Retire(ctx context.Context) error {
	if old, err := statImage(ctx, cmp.Or(r.Old, r.Kept)); err == nil {
		owner := old.Sys().(*syscall.Stat_t)
		_ = asuser.OrOwner(r.New, func() error { // On a share that refuses this, QEMU's user keeps the file.
			return safepath.With(r.New, func(pinned string) error {
				if err := os.Chown(pinned, int(owner.Uid), int(owner.Gid)); err != nil {
					return err
				}
				return os.Chmod(pinned, old.Mode().Perm())
			})
		})
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if r.Old == "" {
		return nil
	}
	return r.retired.do(ctx, r.Old, r.Kept)
}

// Complete gives the new file the name of the own image.
func (r *Replacement) Complete(ctx context.Context, h *virt.Host) error {
	defer refreshPoolOf(ctx, h, r.Name)
	return r.placed.do(ctx, r.New, r.Name)
}

// Withdraw reverses Complete, as far as it has come.
func (r *Replacement) Withdraw(ctx context.Context) error { return r.placed.undo(ctx) }

// Undo reverses Complete and Retire, as far as they have come.
func (r *Replacement) Undo(ctx context.Context, h *virt.Host) error {
	defer refreshPoolOf(ctx, h, r.Name)
	if err := r.Withdraw(ctx); err != nil {
		return err
	}
	if err := r.retired.undo(ctx); err != nil {
		return fmt.Errorf("the previous image may still be %s: %w", r.Kept, err)
	}
	return nil
}

// renaming is a rename within one directory that can be reversed. It is zero until the rename has been tried.
type renaming struct {
	from, to string
	err      error // The rename may have taken effect nevertheless.
}

// do renames a file, unless the new name is taken.
func (n *renaming) do(ctx context.Context, from, to string) error {
	if free, err := isFree(ctx, to); !free {
		return fmt.Errorf("rename %s to %s: %w", from, to, cmp.Or(err, fs.ErrExist))
	}
	*n = renaming{from, to, changeEntry(ctx, from, func(pinned string) error {
		return os.Rename(pinned, filepath.Join(filepath.Dir(pinned), filepath.Base(to)))
	})}
	return n.err
}

// undo gives the file its previous name. It fails if the outcome of the rename is unknown.
func (n *renaming) undo(ctx context.Context) error {
	if n.to == "" {
		return nil
	}
	if n.err != nil {
		renamed, err := isFile(ctx, n.to)
		if !renamed && errors.Is(n.err, storageid.ErrStalled) { // It may yet overwrite a file that gets the name.
			return n.err
		}
		if !renamed {
			return err
		}
	}
	if err := new(renaming).do(ctx, n.to, n.from); err != nil {
		return err
	}
	*n = renaming{}
	return nil
}

// Attach makes a <disk> element use the place's name. current is the disk's element in the guest's present definition,
// whose settings for the image are kept if the guest runs from it.
func (p Place) Attach(disk, current *etree.Element) {
	if p.Left {
		setPath(disk.SelectElement("source"), p.Path, false)
		return
	}
	disk.CreateAttr("type", current.SelectAttrValue("type", "file"))
	guestxml.Put(disk, "source", current.SelectElement("source").Copy())
	for _, setting := range []string{"cache", "io", "discard"} {
		disk.SelectElement("driver").RemoveAttr(setting)
		if a := current.SelectElement("driver").NotNil().SelectAttr(setting); a != nil {
			disk.SelectElement("driver").CreateAttr(setting, a.Value)
		}
	}
}

// PointAtKept makes the references to the own image in a definition or a snapshot follow it to Kept. It reports whether
// there were any, and fails if a volume may be one.
func (r *Replacement) PointAtKept(ctx context.Context, h *virt.Host, e *etree.Element) (bool, error) {
	if r.Kept == "" {
		return false, nil
	}
	return repoint(ctx, h, e, r.Kept, r.Path, r.Name)
}

// PointBack reverses PointAtKept once Undo has given the own image its name again.
func (r *Replacement) PointBack(ctx context.Context, h *virt.Host, e *etree.Element) (changed bool, _ error) {
	if (r.Old != "" || r.Left) && r.Kept != "" {
		changed, _ = repoint(ctx, h, e, r.Path, r.Kept) // PointAtKept has written paths, so no volume matters.
	}
	return changed, nil
}

func repoint(ctx context.Context, h *virt.Host, e *etree.Element, to string, from ...string) (changed bool, err error) {
	for _, source := range e.FindElements(".//disk//source") {
		path := nameOf(source)
		if source.SelectAttr("pool") != nil {
			at, unknown := volume.Locate(ctx, h, path) // A volume that is not found is another one.
			path, err = at.Path, cmp.Or(err, unknown)
		}
		if path != "" && slices.Contains(from, path) {
			setPath(source, to, false)
			changed = true
		}
	}
	return changed, err
}
