// Package footprint measures the memory, mappings and file descriptors of a process, to find leaks.
package footprint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// Footprint is what a process holds.
type Footprint struct {
	MemoryKiB   int // resident or swapped out, without the page cache of files
	Threads     int
	Mappings    int
	Shared      map[string]int // the shared mappings, by file, apart from caches in /usr
	Sockets     map[string]int // by protocol, such as TCP or NETLINK
	Descriptors map[string]int // all others, by file or kind
}

// inode matches the part of a descriptor's name that is different for each pipe or namespace.
var inode = regexp.MustCompile(`:\[\d+\]$`)

// Of measures the process with the given directory in /proc.
func Of(dir string) (Footprint, error) {
	f := Footprint{Shared: map[string]int{}, Sockets: map[string]int{}, Descriptors: map[string]int{}}
	status, statusErr := os.ReadFile(filepath.Join(dir, "status"))
	mappings, mapsErr := os.ReadFile(filepath.Join(dir, "maps"))
	descriptors, fdErr := os.ReadDir(filepath.Join(dir, "fd"))
	if err := errors.Join(statusErr, mapsErr, fdErr); err != nil {
		return f, err
	}
	for line := range strings.Lines(string(status)) {
		var name string
		var value int
		_, _ = fmt.Sscan(line, &name, &value) // Other lines are not numeric.
		switch name {
		case "RssAnon:", "RssShmem:", "VmSwap:":
			f.MemoryKiB += value
		case "Threads:":
			f.Threads = value
		}
	}
	for line := range strings.Lines(string(mappings)) {
		f.Mappings++
		if fields := strings.Fields(line); len(fields) > 5 && isShared(fields[1], fields[5]) {
			f.Shared[strings.Join(fields[5:], " ")]++
		}
	}
	if f.Mappings == 0 {
		return f, fmt.Errorf("%s has exited", dir)
	}
	for _, d := range descriptors {
		path := filepath.Join(dir, "fd", d.Name())
		switch target, err := os.Readlink(path); {
		case err != nil: // It was closed meanwhile.
		case strings.HasPrefix(target, "socket:"):
			f.Sockets[protocolOf(path)]++
		default:
			f.Descriptors[inode.ReplaceAllString(target, "")]++
		}
	}
	return f, nil
}

// protocolOf returns the kernel's name for the protocol of a socket in /proc.
func protocolOf(path string) string {
	name := make([]byte, 64)
	if _, err := unix.Getxattr(path, "system.sockprotoname", name); err != nil {
		return "unknown"
	}
	// Go listens with Multipath TCP if the kernel has it.
	return strings.Replace(unix.ByteSliceToString(name), "MPTCP", "TCP", 1)
}

func (f Footprint) String() string {
	descriptors := 0
	for _, n := range f.Descriptors {
		descriptors += n
	}
	return fmt.Sprintf("%d MiB, %d mappings, %d files, sockets %v", f.MemoryKiB>>10, f.Mappings, descriptors, f.Sockets)
}

// isShared excludes the caches that the C library maps on first use and then keeps.
func isShared(permissions, path string) bool {
	return strings.HasSuffix(permissions, "s") && !strings.HasPrefix(path, "/usr/")
}
