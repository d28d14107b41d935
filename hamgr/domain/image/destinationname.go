package image

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/asuser"
)

// chooseFile returns a path in dir that neither exists nor is in chosen, and adds it to chosen. A raw or qcow2 file
// keeps its original name and format. Other disks are named after defaultName, and become qcow2 unless they were raw.
func chooseFile(dir, defaultName string, origin core.Origin, chosen map[string]bool) (path, format string) {
	format = "qcow2"
	if origin.Format == "raw" {
		format = "raw"
	}
	name := defaultName + "." + format
	isFile := filepath.IsAbs(origin.Path) && !isDevice(origin.Path)
	isFileInPool := !filepath.IsAbs(origin.Path) && !isNetworkID(origin.Path) && filepath.Ext(origin.Path) != ""
	if origin.Format == format && (isFile || isFileInPool) {
		name = filepath.Base(origin.Path)
	}
	return unusedPath(dir, name, chosen), format
}

var notInVolumeNames = regexp.MustCompile(`[^a-zA-Z0-9_.-]`)

// volumeName returns the name of the original if that was a volume too.
func volumeName(defaultName string, origin core.Origin) string {
	if isDevice(origin.Path) {
		return filepath.Base(origin.Path)
	}
	return notInVolumeNames.ReplaceAllString(defaultName, "_")
}

// uniqueImageName returns a name that no other RBD image has had or will have. libvirt reports no ID for an image, so
// only its name can prove that hamgr has created it.
func uniqueImageName(defaultName string) string {
	return volumeName(defaultName, core.Origin{}) + "-" + strings.ToLower(rand.Text()[:8])
}

// lookFor returns nil if a path exists.
func lookFor(path string) error {
	_, err := asuser.Read(path, os.Lstat)
	return err
}

// unusedPath returns a path that is free, and marks it in chosen.
func unusedPath(dir, name string, chosen map[string]bool) string {
	path := filepath.Join(dir, name)
	for n, ext := 2, filepath.Ext(name); ; n++ {
		if !chosen[path] && lookFor(path) != nil {
			chosen[path] = true
			return path
		}
		path = filepath.Join(dir, fmt.Sprint(strings.TrimSuffix(name, ext), "-", n, ext))
	}
}
