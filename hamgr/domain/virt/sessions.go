package virt

import (
	"os"
	"os/user"
	"path/filepath"
	"strings"
)

// SessionOwner is the user in whose own session of libvirt (qemu:///session) a guest has that name; empty: none is known. virt-install and
// virt-manager put the guests of ordinary users there. The system's libvirt, and so hamgr, knows nothing of them.
func SessionOwner(name string) string { return userWith("/", name) }

func userWith(root, name string) string {
	if name == "" || strings.Contains(name, "/") {
		return ""
	}
	has := func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, name+".xml"))
		return err == nil
	}
	running, _ := os.ReadDir(filepath.Join(root, "run/user"))
	for _, d := range running {
		if has(filepath.Join(root, "run/user", d.Name(), "libvirt/qemu/run")) {
			if u, err := user.LookupId(d.Name()); err == nil {
				return u.Username
			}
			return d.Name()
		}
	}
	homes, _ := os.ReadDir(filepath.Join(root, "home"))
	for _, d := range homes {
		if has(filepath.Join(root, "home", d.Name(), ".config/libvirt/qemu")) {
			return d.Name()
		}
	}
	return ""
}
