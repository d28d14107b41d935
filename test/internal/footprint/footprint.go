// Package footprint measures the memory, mappings and file descriptors of a process, to find leaks.
package footprint

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A process without a leak still grows by these amounts.
const (
	spareKiB          = 64 << 10 // The Go runtime keeps free memory.
	spareMappings     = 32       // It never unmaps its heap.
	mappingsPerThread = 4        // It keeps its threads, and each has a stack, a malloc arena and their guards.
	// Raft pools three connections in each direction with each of two peers, and a leader adds a pipeline to each. Two
	// more local sockets are opened on first use.
	spareSockets = 3*2*2 + 2 + 2
)

// spareDescriptors lists the kinds of descriptors whose number also varies in a daemon that never had a guest.
var spareDescriptors = map[string]int{"anon_inode:[eventfd]": 4}

// Footprint is what a process holds.
type Footprint struct {
	MemoryKiB   int // resident or swapped out, without the page cache of files
	Threads     int
	Mappings    int
	Shared      map[string]int // the shared mappings, by file, apart from caches in /usr
	Sockets     int
	Descriptors map[string]int // all others, by file or kind
}

// inode matches the part of a descriptor's name that is different for each pipe or namespace.
var inode = regexp.MustCompile(`:\[\d+\]$`)

// Of measures the process with the given directory in /proc.
func Of(dir string) (Footprint, error) {
	f := Footprint{Shared: map[string]int{}, Descriptors: map[string]int{}}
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
		switch target, err := os.Readlink(filepath.Join(dir, "fd", d.Name())); {
		case err != nil: // It was closed meanwhile.
		case strings.HasPrefix(target, "socket:"):
			f.Sockets++
		default:
			f.Descriptors[inode.ReplaceAllString(target, "")]++
		}
	}
	return f, nil
}

func (f Footprint) String() string {
	descriptors := f.Sockets
	for _, n := range f.Descriptors {
		descriptors += n
	}
	return fmt.Sprintf("%d MiB, %d mappings, %d descriptors", f.MemoryKiB>>10, f.Mappings, descriptors)
}

// Leaks returns an error that lists what the process holds in addition to an earlier footprint.
func (f Footprint) Leaks(before Footprint) error {
	var leaks []string
	grown := func(what string, now, then, spare int) {
		if now > then+spare {
			leaks = append(leaks, fmt.Sprintf("%s: %d, was %d", what, now, then))
		}
	}
	grown("MiB of memory", f.MemoryKiB>>10, before.MemoryKiB>>10, spareKiB>>10)
	grown("mappings", f.Mappings, before.Mappings, spareMappings+mappingsPerThread*max(0, f.Threads-before.Threads))
	grown("sockets", f.Sockets, before.Sockets, spareSockets)
	for _, name := range slices.Sorted(maps.Keys(f.Shared)) {
		grown("mappings of "+name, f.Shared[name], before.Shared[name], 0)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Descriptors)) {
		grown("descriptors of "+name, f.Descriptors[name], before.Descriptors[name], spareDescriptors[name])
	}
	if leaks == nil {
		return nil
	}
	return errors.New(strings.Join(leaks, "; "))
}

// isShared excludes the caches that the C library maps on first use and then keeps.
func isShared(permissions, path string) bool {
	return strings.HasSuffix(permissions, "s") && !strings.HasPrefix(path, "/usr/")
}
