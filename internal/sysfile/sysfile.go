// Package sysfile reads single values from the kernel's files, such as those in /sys.
package sysfile

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Number returns the decimal number in the file dir/name, or 0 if the file is unreadable or contains something else.
func Number(dir, name string) uint64 {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	n, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return n
}
