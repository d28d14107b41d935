package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A guest's own images are those that its owner has given it, as opposed to hamgr's copies. Their hosts keep the
// records. The state has only what other hosts need to know.

// OwnImagesLevel is the first level with Protection.ImageHosts, Protection.Continued and Origin.Host.
const OwnImagesLevel = 15

// ImageHost is a host that has or had own images of a guest.
type ImageHost struct {
	Name string `json:"name"`
	// Shared lists the images that are files on a share. The guest's primary sets them aside while this host is down.
	Shared []SharedImage `json:"shared,omitempty"`
}

// SharedImage identifies a file on a share, so that a later one with its name is left alone.
type SharedImage struct {
	Target string `json:"target"`
	Path   string `json:"path"`
	Inode  uint64 `json:"inode"`
	Born   int64  `json:"born_ns,omitempty"`
	Handle string `json:"handle,omitempty"`
}

// Continuation records that a timeline began with the complete replica of a guest that was off on Host. The images on
// that host belong to the new timeline, unless they have changed since the shutdown.
type Continuation struct {
	Host       string `json:"host"`
	DisksSince uint64 `json:"disks_since"`
}

// ImageHost returns what a host has reported with ImagesRecorded.
func (p Protection) ImageHost(name string) (ImageHost, bool) {
	i := slices.IndexFunc(p.ImageHosts, func(h ImageHost) bool { return h.Name == name })
	if i < 0 {
		return ImageHost{}, false
	}
	return p.ImageHosts[i], true
}

// imagesRecorded replaces the entry of a host in Protection.ImageHosts, and updates the guest's origins.
func imagesRecorded(_ *State, p *Protection, c Command) (Event, bool, error) {
	if c.ImageHost == nil || c.ImageHost.Name == "" {
		return Event{}, false, fmt.Errorf("%w: %s of %q lacks a host", ErrBadCommand, c.Kind, c.Domain)
	}
	p.ImageHosts = slices.DeleteFunc(slices.Clone(p.ImageHosts), func(h ImageHost) bool { return h.Name == c.ImageHost.Name })
	p.ImageHosts = append(p.ImageHosts, *c.ImageHost)
	slices.SortFunc(p.ImageHosts, func(a, b ImageHost) int { return cmp.Compare(a.Name, b.Name) })
	p.Origins = p.OriginsAfter(c.ImageHost.Name, c.Origins)
	return Event{}, false, nil
}

// ImagesOn returns the host that has a guest's own images, or "" if it has none or that host is unknown. A disk that was
// added on another host counts only if there is no other. The host may have been removed, unless p comes from
// State.WithoutRemovedHosts.
func (p Protection) ImagesOn() string {
	return cmp.Or(hostOfOrigins(p.Origins, false), hostOfOrigins(p.Origins, true))
}

// hostOfOrigins returns the host of the first image that is not retired, among the added or among the other ones.
func hostOfOrigins(origins map[string]Origin, added bool) string {
	for _, target := range slices.Sorted(maps.Keys(origins)) {
		if o := origins[target]; o.Host != "" && !o.Retired && o.Added == added {
			return o.Host
		}
	}
	return ""
}

// CurrentOrigins returns the original images to which a guest can return. Those below an overlay on shared storage have
// no host, because every host uses them.
func (s State) CurrentOrigins(name string) map[string]Origin {
	origins := maps.Clone(s.OriginsOf(name))
	if p := s.Protections[name]; !p.CopyShared {
		for _, d := range ParseSharedDisks(p.Shared) {
			if o, known := origins[d.Target]; known {
				origins[d.Target] = Origin{Path: o.Path, Format: o.Format}
			}
		}
	}
	maps.DeleteFunc(origins, func(_ string, o Origin) bool { return o.Retired || o.Host != "" && s.Nodes[o.Host].Name == "" })
	return origins
}

// IsOn reports whether the disk's image may be on a host, and the guest can return to it.
func (o Origin) IsOn(host string) bool { return !o.Retired && (o.Host == "" || o.Host == host) }

func (o Origin) sameFile(other Origin) bool { return o.Path == other.Path && o.Format == other.Format }

// OriginsAfter returns a guest's origins after a host has reported on its disks. An entry of the report has
//
//   - only Host, if that host has kept the disk's image;
//   - also Path and Format, if the guest runs from that image there, and MovedFrom if it has just been moved to it;
//   - nothing, if the guest has the disk, but that host has no image of it.
//
// Only the guest's primary reports the last two. It takes over from the host that had the guest's images once a disk
// has been moved to it, or once no disk has its image on that host any more. The images on other hosts are then retired.
func (p Protection) OriginsAfter(host string, report map[string]Origin) map[string]Origin {
	origins := p.Origins
	onCopies, used, moved := map[string]Origin{}, map[string]Origin{}, false
	for target, now := range report {
		o, known := origins[target]
		if now.Path != "" {
			used[target], moved = now, moved || now.MovedFrom != ""
			continue
		}
		if known && now.Host != "" && o.IsOn("") {
			o.Host, o.Added = host, cmp.Or(hostOfOrigins(p.Origins, false), host) != host
			origins = with(origins, target, o)
		}
		onCopies[target] = o
	}
	if len(used) == 0 || host != p.Primary {
		return origins
	}

	added := !moved && cmp.Or(hostOfOrigins(onCopies, false), host) != host
	for target, now := range used {
		if was := origins[target]; was.sameFile(now) && (now.MovedFrom == "" || now.MovedFrom == now.Path) {
			now.MovedFrom = was.MovedFrom
		}
		now.Added = added
		origins = with(origins, target, now)
	}
	if !added {
		origins, _ = retireOrigins(origins, func(o Origin) bool { return o.Host != host && (moved || o.Host != "" && !o.Added) })
	}
	return origins
}

// retireOrigins retires the images that match, and reports whether there were any. It does not modify its argument.
func retireOrigins(origins map[string]Origin, match func(Origin) bool) (_ map[string]Origin, retired bool) {
	for target, o := range origins {
		if match(o) {
			o.Retired = true
			origins, retired = with(origins, target, o), true
		}
	}
	return origins, retired
}

// OriginsOn returns the images that a guest runs from on a host as its origins, with that host if all nodes understand it.
func (s State) OriginsOn(host string, images map[string]Origin) map[string]Origin {
	if s.Level() < OwnImagesLevel {
		return images
	}
	for target, o := range images {
		o.Host = host
		images = with(images, target, o)
	}
	return images
}

// bootsCompleteReplica returns the Command.Complete of a BootSpare.
func (s State) bootsCompleteReplica(c Command) bool {
	p := s.Protections[c.Domain]
	complete := p.Phase == Off && p.Spare.Complete || p.StartsBesideCompleteReplica()
	return c.LeavesNewer && complete && s.Level() >= OwnImagesLevel
}
