package agent

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// DiskUsage lists the images and copies of all guests on this host, with their sizes. A file that several of them use,
// such as a template, counts for the first.
func (a *Agent) DiskUsage(ctx context.Context) ([]apiv1.DiskUsage, error) {
	unused, err := a.UnusedDisks(ctx, "")
	if err != nil {
		return nil, err
	}
	u := usageList{host: a.node.Name, listed: map[string]bool{}}
	for _, d := range unused {
		u.add(apiv1.DiskUsage{Domain: d.Domain, Kind: string(d.Kind), Paths: d.Paths, Bytes: d.Bytes})
	}
	// The copies come first, because a definition on a guest's former host can refer to what is now its replica.
	if err := errors.Join(a.addCopyUsage(ctx, &u), a.addImageUsage(ctx, &u)); err != nil {
		return nil, err
	}
	return u.entries, nil
}

func (a *Agent) addCopyUsage(ctx context.Context, u *usageList) error {
	s, store := a.node.Cluster.State(), a.node.Disks()
	guests, err := store.Guests(s)
	for _, g := range guests {
		copies, copiesErr := store.Copies(g, s)
		err = errors.Join(err, copiesErr)
		for _, c := range copies {
			u.addFiles(ctx, g.Name, string(c.Role), filesOfCopy(c))
		}
	}
	return err
}

func (a *Agent) addImageUsage(ctx context.Context, u *usageList) error {
	domains, err := a.node.Libvirt.List(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(domains)) {
		images, err := image.OfGuest(ctx, a.node.Libvirt, name)
		if err != nil && !errors.Is(err, virt.ErrNoDomain) {
			return err
		}
		u.addFiles(ctx, name, "image", slices.Concat(images.Paths, images.Backing))
	}
	return nil
}

// usageList collects the entries of one host, so that each file counts once.
type usageList struct {
	host    string
	entries []apiv1.DiskUsage
	listed  map[string]bool // by path
}

func (u *usageList) add(d apiv1.DiskUsage) {
	for _, path := range d.Paths {
		u.listed[path] = true
	}
	d.Host = u.host
	u.entries = append(u.entries, d)
}

// addFiles adds an entry for those of the files that exist, and are not listed yet.
func (u *usageList) addFiles(ctx context.Context, guest, kind string, files []string) {
	d := apiv1.DiskUsage{Domain: guest, Kind: kind}
	for _, path := range files {
		if bytes, _, exists := (image.Own{Path: path, Aside: path}).Usage(ctx); exists && !u.listed[path] {
			u.listed[path] = true
			d.Paths, d.Bytes = append(d.Paths, path), d.Bytes+bytes
		}
	}
	if len(d.Paths) > 0 {
		d.Paths = append(d.Paths, inPools(d.Paths...)...)
		u.add(d)
	}
}
