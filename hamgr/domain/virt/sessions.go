package virt

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
)

// SessionOwner returns the user whose private libvirt session (qemu:///session) has a guest with this name, or "" if
// none is found. virt-install and virt-manager create the guests of ordinary users there. The system's libvirtd, and
// therefore hamgr, cannot see those guests.
func SessionOwner(name string) string { return sessionOwner("/", name) }

// sessionOwner searches below root, first for a running guest and then for a defined one.
func sessionOwner(root, name string) string {
	if name == "" || strings.Contains(name, "/") {
		return ""
	}
	// find returns the subdirectory of parent in which xmlDir contains the guest's XML.
	find := func(parent, xmlDir string) string {
		entries, _ := os.ReadDir(filepath.Join(root, parent)) // A host without such users may lack the directory.
		for _, entry := range entries {
			if _, err := os.Stat(filepath.Join(root, parent, entry.Name(), xmlDir, name+".xml")); err == nil {
				return entry.Name()
			}
		}
		return ""
	}
	uid := find("run/user", "libvirt/qemu/run")
	if uid == "" {
		return find("home", ".config/libvirt/qemu")
	}
	if u, err := user.LookupId(uid); err == nil {
		return u.Username
	}
	return uid
}
