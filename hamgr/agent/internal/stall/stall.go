// Package stall finds the storage for which a guest's QEMU is waiting, and describes it.
//
// QEMU completes all disk requests before a checkpoint, and examines all images when it restores a guest. It cannot be
// asked anything meanwhile, so the storage is probed instead. The package has no goroutines.
package stall

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// resolveTimeout limits the wait for the paths of volumes. libvirt may be waiting for the same storage.
const resolveTimeout = 500 * time.Millisecond

// Storage is the part of diskhealth.Monitor that finds stalls.
type Storage interface {
	Stalled(ctx context.Context, paths ...string) map[string]core.Part
}

// Image is a file, a volume or a network image that one of a guest's drives uses.
type Image struct {
	Target  string
	Name    string // a path, or the name of a network image
	Network bool   // QEMU reaches it over the network, so it cannot be probed
	Common  bool   // it is not replicated, and every host opens this same image
}

// ImagesOf lists the images of a guest with the given replicated disks.
func ImagesOf(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, replicated []wire.Disk) (list []Image) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	d, _ = image.Resolved(ctx, h, d) // After an error, only the volumes lack their paths.

	for _, disk := range guestxml.Devices(d).Disks {
		if disk.Target == nil {
			continue
		}
		target := disk.Target.Dev
		i := slices.IndexFunc(replicated, func(r wire.Disk) bool { return r.Target == target })
		overlay := i >= 0 && replicated[i].Backing != nil

		var names []string
		for depth, source := range guestxml.Chain(&disk) {
			names = append(names, image.SourceID(source))
			list = append(list, Image{target, names[depth], source.Network != nil, i < 0 || overlay && depth > 0})
		}
		if overlay && !slices.Contains(names, replicated[i].Backing.File) { // The XML may omit backing images.
			list = append(list, Image{Target: target, Name: replicated[i].Backing.File, Common: true})
		}
	}
	return list
}

// Common returns the images that every host of the guest opens.
func Common(images []Image) []Image {
	return slices.DeleteFunc(slices.Clone(images), func(i Image) bool { return !i.Common })
}

// Paths returns the paths of those images that have one.
func Paths(images []Image) (paths []string) {
	for _, i := range images {
		if filepath.IsAbs(i.Name) {
			paths = append(paths, i.Name)
		}
	}
	return paths
}

// Stall is an image on storage that does not answer.
type Stall struct {
	Image
	Part core.Part
}

// Find probes the storage of the images, and returns within about a second and a half.
func Find(ctx context.Context, storage Storage, images []Image) (stalls []Stall) {
	parts := storage.Stalled(ctx, Paths(images)...)
	for _, i := range images {
		if part, stalled := parts[i.Name]; stalled {
			stalls = append(stalls, Stall{i, part})
		}
	}
	return stalls
}

// Describe returns a clause that names each stalled part on a host, and the guest's disks on it.
func Describe(stalls []Stall, host string) string {
	var parts []string
	images := map[string][]Image{}
	for _, s := range stalls {
		part := s.Part.Describe(host)
		if images[part] == nil {
			parts = append(parts, part)
		}
		images[part] = append(images[part], s.Image)
	}

	for i, part := range parts {
		parts[i] = part + " under " + Disks(images[part])
	}
	return strings.Join(parts, ", and ")
}

// Disks names the guest's disks with the images. It names few, so that a message has space for its advice.
func Disks(images []Image) string {
	const most = 3
	var names []string
	for _, i := range images[:min(len(images), most)] {
		names = append(names, fmt.Sprintf("%s (%s)", i.Target, i.Name))
	}

	switch text := strings.Join(names, ", "); {
	case len(images) > most:
		return fmt.Sprintf("its disks %s and %d more", text, len(images)-most)
	case len(images) > 1:
		return "its disks " + text
	default:
		return "its disk " + text
	}
}
