package image

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// InUse reports whether any domain of this host, running or not, uses one of the paths as an image or as a backing
// file. A path may be a directory, or the SourceID of a network disk. After an error the answer is unknown, and nothing
// may be deleted.
//
// The persistent definition of the guest with obsoleteUUID is outdated, so its disks do not count. Their backing files
// do count, and so do those of the images that any guest has left here.
func InUse(ctx context.Context, h *virt.Host, paths []string, obsoleteUUID string) (bool, error) {
	op := fmt.Sprintf("find the users of %q", paths)
	all, listErr := virt.Bounded(ctx, op, func() (definitions, error) { return listDefinitions(ctx, h, obsoleteUUID) })
	inUse, readErr := storageid.Once(ctx, storageid.WorkPatience, op, func() (bool, error) {
		aside, recordErr := ownWithBacking(h)
		backing, err := backingChains(append(referencedPaths(slices.Concat(all.current, all.obsolete)...), aside...))
		used := withLinkTargets(append(referencedPaths(all.current...), backing...))
		isUsed := func(path string) bool { return anyWithin(used, path) || hasNetworkImage(all.current, path) }
		return slices.ContainsFunc(withLinkTargets(paths), isUsed), errors.Join(recordErr, err)
	})
	return inUse, errors.Join(listErr, readErr)
}

// ownWithBacking returns the paths of the own images of all guests that may have backing files.
func ownWithBacking(h *virt.Host) (paths []string, err error) {
	uuids, err := GuestsWithOwn(h)
	for _, uuid := range uuids {
		r, unread := LoadOwn(h, uuid)
		for _, o := range r.Images {
			if o.Format == "qcow2" && !o.onNetwork() {
				paths = append(paths, o.Location())
			}
		}
		err = errors.Join(err, unread)
	}
	return paths, err
}

// definitions are the live and persistent definitions of a host's domains. Entries may be nil.
type definitions struct{ current, obsolete []*libvirtxml.Domain }

// listDefinitions is the part of InUse that asks libvirt. After an error it returns the definitions so far.
func listDefinitions(ctx context.Context, h *virt.Host, obsoleteUUID string) (all definitions, err error) {
	err = h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
		return virt.ForEachDomain(c, 0, func(d *libvirt.Domain) error {
			live, persistent, err := virt.LiveAndPersistent(d)
			if err != nil && !virt.HasCode(err, libvirt.ERR_NO_DOMAIN) { // It may have just disappeared.
				return err
			}
			all.current = append(all.current, live)
			if persistent != nil && persistent.UUID == obsoleteUUID {
				all.obsolete = append(all.obsolete, persistent)
			} else {
				all.current = append(all.current, persistent)
			}
			return nil
		})
	})
	for _, domains := range [][]*libvirtxml.Domain{all.current, all.obsolete} {
		for i := 0; i < len(domains) && err == nil; i++ {
			domains[i], err = Resolved(ctx, h, domains[i])
		}
	}
	return all, err
}

// hasNetworkImage reports whether one of the domains may use the network disk with this SourceID, at any address.
func hasNetworkImage(domains []*libvirtxml.Domain, id string) bool {
	isImage := func(s *libvirtxml.DomainDiskSource) bool { return mayBeSameImage(SourceID(s), id) }
	return slices.ContainsFunc(domains, func(d *libvirtxml.Domain) bool {
		return slices.ContainsFunc(sourcesOf(d), isImage)
	})
}

// HasDiskIn reports whether one of the domain's images or their backing files is in dir.
func HasDiskIn(d *libvirtxml.Domain, dir string) bool {
	paths := referencedPaths(d)
	backing, _ := backingChains(paths) // An unreadable chain can only make the result false.
	return anyWithin(withLinkTargets(append(paths, backing...)), dir)
}

// withLinkTargets returns the paths, and the real paths of those that lead through symbolic links.
func withLinkTargets(paths []string) []string {
	all := slices.Clone(paths)
	for _, path := range paths {
		if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
			all = append(all, target)
		}
	}
	return all
}

// anyWithin reports whether one of the paths is root itself or lies below it.
func anyWithin(paths []string, root string) bool {
	prefix := filepath.Clean(root) + "/"
	return slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path+"/", prefix) })
}

// backingChains reads the backing files from the headers of the images, because a definition need not list them.
func backingChains(images []string) (paths []string, err error) {
	for _, path := range images {
		chain, readErr := asuser.Get(readerOf(path), func() ([]string, error) { return storage.BackingChain(path) })
		paths = append(paths, chain...)
		err = errors.Join(err, readErr)
	}
	return paths, err
}
