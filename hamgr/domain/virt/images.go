package virt

import (
	"path/filepath"
	"strconv"
	"strings"
)

// Images configures where a host's disk images are.
type Images struct {
	// Own is the disk_dir setting: the directory for the images that hamgr creates. These are overlays, and the
	// replicas from which guests run after a failover.
	Own string
	// Shared is the shared_storage setting: directories and devices that all hosts can access. Network and cluster
	// file systems are detected automatically and need not be listed.
	Shared []string
}

// Owns reports whether hamgr has created the image at path.
func (i Images) Owns(path string) bool { return GenerationOf(i.Own, path) > 0 }

// GenerationOf returns the generation of the protection for which hamgr created an image, which is the name of the
// image's directory. It returns 0 for any other image.
func GenerationOf(diskDir, path string) uint64 {
	if !strings.HasPrefix(path, filepath.Clean(diskDir)+"/") {
		return 0
	}
	generation, _ := strconv.ParseUint(filepath.Base(filepath.Dir(path)), 10, 64)
	return generation
}
