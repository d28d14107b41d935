package agent

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// imageKind is the kind of an entry for the owner's images.
const imageKind = "image"

// DiskUsage lists the images and copies of all guests on this host, with their sizes. A file that several of them use,
// such as a template, counts for the first.
func (a *Agent) DiskUsage(ctx context.Context) (list []apiv1.DiskUsage, err error) {
	unused, err := a.UnusedDisks(ctx, "")
	if err != nil {
		return nil, err
	}
	copies, copiesErr := a.filesOfCopies()
	domains, listErr := a.node.Libvirt.List(ctx)
	images, imagesErr := a.filesOfGuests(ctx, slices.Sorted(maps.Keys(domains)))
	if err := errors.Join(copiesErr, listErr, imagesErr); err != nil {
		return nil, err
	}

	listed := map[string]bool{}
	for _, d := range unused {
		list = append(list, apiv1.DiskUsage{Domain: d.Domain, Kind: string(d.Kind), Paths: d.Paths, Bytes: d.Bytes})
		for _, path := range d.Paths {
			listed[path] = true
		}
	}
	// The copies come first, because a definition on a guest's former host can refer to what is now its replica.
	list = append(list, withSizes(ctx, append(copies, images...), listed)...)
	for i := range list {
		list[i].Host = a.node.Name
	}
	return list, nil
}

// filesOfCopies returns an entry without a size for each copy in disk_dir.
func (a *Agent) filesOfCopies() (list []apiv1.DiskUsage, err error) {
	s, store := a.node.Cluster.State(), a.node.Disks()
	guests, err := store.Guests(s)
	for _, g := range guests {
		copies, copiesErr := store.Copies(g, s)
		err = errors.Join(err, copiesErr)
		for _, c := range copies {
			list = append(list, apiv1.DiskUsage{Domain: g.Name, Kind: string(c.Role), Paths: filesOfCopy(c)})
		}
	}
	return list, err
}

// filesOfGuests returns an entry without a size for the images of each of the guests that still exists.
func (a *Agent) filesOfGuests(ctx context.Context, names []string) (list []apiv1.DiskUsage, err error) {
	for _, name := range names {
		images, err := image.OfGuest(ctx, a.node.Libvirt, name)
		if err != nil && !errors.Is(err, virt.ErrNoDomain) {
			return nil, err
		}
		list = append(list, apiv1.DiskUsage{Domain: name, Kind: imageKind, Paths: slices.Concat(images.Paths, images.Backing)})
	}
	return list, nil
}

// withSizes returns the entries with their sizes, and without the files that are missing or already listed. It examines
// all files at once, so that stalled storage costs one wait.
func withSizes(ctx context.Context, entries []apiv1.DiskUsage, listed map[string]bool) (list []apiv1.DiskUsage) {
	var paths []string
	for _, d := range entries {
		paths = append(paths, d.Paths...)
	}
	slices.Sort(paths)
	sizes, failures := wait.All(slices.Compact(paths), func(path string) (uint64, error) { return image.SizeOf(ctx, path) })

	for _, entry := range entries {
		d := apiv1.DiskUsage{Domain: entry.Domain, Kind: entry.Kind}
		for _, path := range entry.Paths {
			err := failures[path]
			if listed[path] || errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				d.Problem = err.Error()
			}
			listed[path], d.Paths, d.Bytes = true, append(d.Paths, path), d.Bytes+sizes[path]
		}
		if d.Kind != imageKind { // inPools would wait forever for an image on stalled storage.
			d.Paths = append(d.Paths, inPools(d.Paths...)...)
		}
		if len(d.Paths) > 0 {
			list = append(list, d)
		}
	}
	return list
}
