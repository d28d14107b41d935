package core

import (
	"cmp"
	"fmt"
	"slices"
)

// A guest's own images are those that its owner has given it, as opposed to hamgr's copies. Their hosts keep the
// records. The state has only what other hosts need to know.

// OwnImagesLevel is the first level with Protection.ImageHosts and Protection.Continued.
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

// imagesRecorded replaces the entry of a host in Protection.ImageHosts.
func imagesRecorded(_ *State, p *Protection, c Command) (Event, bool, error) {
	if c.ImageHost == nil || c.ImageHost.Name == "" {
		return Event{}, false, fmt.Errorf("%w: %s of %q lacks a host", ErrBadCommand, c.Kind, c.Domain)
	}
	p.ImageHosts = slices.DeleteFunc(slices.Clone(p.ImageHosts), func(h ImageHost) bool { return h.Name == c.ImageHost.Name })
	p.ImageHosts = append(p.ImageHosts, *c.ImageHost)
	slices.SortFunc(p.ImageHosts, func(a, b ImageHost) int { return cmp.Compare(a.Name, b.Name) })
	return Event{}, false, nil
}

// bootsCompleteReplica returns the Command.Complete of a BootSpare.
func (s State) bootsCompleteReplica(c Command) bool {
	p := s.Protections[c.Domain]
	complete := p.Phase == Off && p.Spare.Complete || p.StartsBesideCompleteReplica()
	return c.LeavesNewer && complete && s.Level() >= OwnImagesLevel
}
