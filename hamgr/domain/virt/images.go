package virt

import (
	"path/filepath"
	"strconv"
	"strings"
)

// GenerationOf is the number of the directory in which hamgr has put an image; 0: it is another one.
func GenerationOf(own, path string) uint64 {
	if !strings.HasPrefix(path, filepath.Clean(own)+"/") {
		return 0
	}
	n, _ := strconv.ParseUint(filepath.Base(filepath.Dir(path)), 10, 64)
	return n
}

// A disk on shared storage is not copied as a whole: its host and the backup both reach the image. While the guest is
// protected it writes to an overlay, an image on a disk of its host's own, and nobody writes to the shared one. So a copy
// of the overlay is all that a backup needs, and a host that was only cut off damages nothing. Merge puts
// what the guest has written into the shared image.

// Images says where images are.
type Images struct {
	Own    string   // the directory with those that hamgr makes: overlays, and what restored guests run from
	Shared []string // directories and devices that all hosts reach, besides those on file systems for that
}

// After a failover a guest runs from raw files in Images.Own. libvirt's block copy takes them elsewhere while it runs.

// Owns reports whether hamgr has made an image.
func (i Images) Owns(path string) bool { return GenerationOf(i.Own, path) > 0 }
