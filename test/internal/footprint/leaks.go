package footprint

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A process without a leak still grows by these amounts.
const (
	spareKiB          = 64 << 10 // The Go runtime keeps free memory.
	spareMappings     = 32       // It never unmaps its heap.
	mappingsPerThread = 4        // It keeps its threads, and each has a stack, a malloc arena and their guards.
)

// spareSockets returns the sockets that a daemon without guests may have added, by protocol.
func spareSockets(peers int) map[string]int {
	return map[string]int{
		// Raft pools three connections in each direction with each peer. A node that has started an election also keeps
		// both ends of a connection to itself.
		"TCP": 3*2*peers + 2,

		// The pool of connections to libvirt. Linux before 5.15 does not distinguish stream sockets.
		"UNIX-STREAM": 4, "UNIX": 4,
	}
}

// spareDescriptors lists the kinds of descriptors whose number also varies in a daemon that never had a guest.
var spareDescriptors = map[string]int{"anon_inode:[eventfd]": 4}

// Leaks returns an error that lists what the process holds in addition to an earlier footprint. peers is the
// number of other nodes in its cluster.
func (f Footprint) Leaks(before Footprint, peers int) error {
	var leaks []string
	grown := func(what string, now, then, spare int) {
		if now > then+spare {
			leaks = append(leaks, fmt.Sprintf("%s: %d, was %d", what, now, then))
		}
	}
	grown("MiB of memory", f.MemoryKiB>>10, before.MemoryKiB>>10, spareKiB>>10)
	grown("mappings", f.Mappings, before.Mappings, spareMappings+mappingsPerThread*max(0, f.Threads-before.Threads))
	for _, protocol := range slices.Sorted(maps.Keys(f.Sockets)) {
		grown(protocol+" sockets", f.Sockets[protocol], before.Sockets[protocol], spareSockets(peers)[protocol])
	}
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
