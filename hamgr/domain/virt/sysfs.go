package virt

import (
	"os"
	"path/filepath"
	"strings"
)

// Sysfs is the mount point of sysfs. Functions take it as a parameter, so that tests can pass another directory.
const Sysfs = "/sys"

// ReadSysFile returns the trimmed contents of the kernel file at the joined path, or "" if it cannot be read.
func ReadSysFile(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}
