package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// This file finds the own images about which a guest's owner has to decide.

// TakenNames lists the files that have been created under the names of a protected guest's set-aside images, by target.
// It omits those that the guest is about to start from, because the check of its newest disks judges them.
func (a *Agent) TakenNames(ctx context.Context, name string) (map[string]string, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	p, protected := a.node.Cluster.State().Protections[name]
	if !protected {
		return nil, nil
	}
	taken, err := image.TidyOwn(ctx, a.node.Libvirt, p.UUID, func() bool { return true }, func() bool { return false })
	paths := map[string]string{}
	for _, o := range a.ignoredBy(ctx, name, taken) {
		if p.Primary == a.node.Name {
			if used, _ := image.InUse(ctx, a.node.Libvirt, []string{o.Name}, ""); used {
				continue
			}
		}
		paths[o.Target] = o.Path
	}
	if len(paths) > 0 {
		return paths, nil
	}
	return nil, err
}

// ignoredBy returns those of the images with a taken name whose new file a guest is known not to use on its host.
func (a *Agent) ignoredBy(ctx context.Context, name string, taken []image.Own) []image.Own {
	return slices.DeleteFunc(slices.Clone(taken), func(o image.Own) bool {
		used, err := a.usedOn(ctx, a.node.Cluster.State().Protections[name].Primary, name, o)
		return used || err != nil
	})
}

// takenProblem describes a file that has taken the name of a set-aside image, or returns "".
func (a *Agent) takenProblem(ctx context.Context, name string, taken []image.Own) string {
	if taken = a.ignoredBy(ctx, name, taken); len(taken) == 0 {
		return ""
	}
	return fmt.Sprintf("%s has left %s, so the image that has been put there has no effect on it; "+
		"remove that image, or see hamgr disks %s", name, taken[0].Path, shell.Arg(name))
}

// copyProblem says why a protected guest runs from a raw copy although this host has its own images, or returns "". After
// an error the answer is unknown. overlaywatch.go reports the guests that only wait for a merge.
func (a *Agent) copyProblem(ctx context.Context, name, uuid string) (string, error) {
	s := a.node.Cluster.State()
	if s.Protections[name].UUID != uuid || a.node.SettledOn(name, uuid) != a.node.Name || a.isMoving(name) {
		return "", nil
	}
	images, err := image.OwnImages(a.node.Libvirt, uuid)
	if err != nil {
		return "", err
	}
	info, err := a.node.Libvirt.Inspect(ctx, name)
	if errors.Is(err, virt.ErrNoDomain) {
		return "", nil
	}
	if err != nil || info.UUID != uuid {
		return "", err
	}

	for _, disk := range guestxml.WritableDisks(info.Domain) {
		o, path := images[disk.Target.Dev], image.PathOf(disk)
		onCopy := a.node.Libvirt.Images.Owns(path) && !storage.IsOwnOverlay(path)
		if onCopy && filepath.Ext(path) == ".raw" && !s.OriginsOf(name)[disk.Target.Dev].IsOn(a.node.Name) {
			if problem := a.splitProblem(ctx, s.Protections[name], disk.Target.Dev, images); problem != "" {
				return problem, nil
			}
		}
		if !onCopy || !filepath.IsAbs(o.Path) || a.node.IsFormer(s, name, o) {
			continue
		}
		switch _, err := storageid.Identify(ctx, o.Location()); {
		case errors.Is(err, fs.ErrNotExist): // Its owner has deleted it.
			continue
		case err != nil:
			return "", err
		}
		why := cmp.Or(a.node.CheckBase(ctx, s, name, uuid, o), errors.New("that image could not be used when the copy was made"))
		return fmt.Sprintf("%s runs from a copy instead of its own image, %s: %v; to give it an image there again, "+
			"run hamgr disks %s --move %s --disk %s, during which it has no replica",
			name, o.Path, why, shell.Arg(name), a.placeOf(ctx, o), o.Target), nil
	}
	return "", nil
}

// splitProblem describes a disk without an image on this host, if the guest's other images are here. It was added on
// another host, or was left out when they were moved.
func (a *Agent) splitProblem(ctx context.Context, p core.Protection, target string, images map[string]image.Own) string {
	for _, other := range slices.Sorted(maps.Keys(images)) {
		if o := p.Origins[other]; o.Host == a.node.Name && !o.Retired && !o.Added && filepath.IsAbs(images[other].Path) {
			return fmt.Sprintf("%s runs from a copy of disk %s, although its other images are on this host; to give that "+
				"disk an image here too, run hamgr disks %s --move %s --disk %[2]s, during which the guest has no replica",
				p.Domain, target, shell.Arg(p.Domain), a.placeOf(ctx, images[other]))
		}
	}
	return ""
}

// placeOf returns the argument of hamgr disks --move for the storage of an image.
func (a *Agent) placeOf(ctx context.Context, o image.Own) string {
	if !o.Block {
		return shell.Arg(filepath.Dir(cmp.Or(o.Name, o.Path)))
	}
	pools, _ := image.Pools(ctx, a.node.Libvirt) // The owner then has to fill it in.
	return shell.Arg(cmp.Or(image.PoolOf(ctx, pools, o.Location()), "POOL"))
}
