package core

import (
	"regexp"
	"strings"
)

// Order.Shared has the form "vda (NFS), vdb (/nas)". That is a stored format which every release reads, so it cannot be
// reworded. Only this file writes and parses it.

// SharedDisk is a guest's disk on shared storage.
type SharedDisk struct {
	Target string // such as vda
	On     string // a type of file system, a protocol or a path
}

// String returns the disk's entry in Order.Shared.
func (d SharedDisk) String() string { return d.Target + " (" + d.On + ")" }

// JoinSharedDisks returns the value of Order.Shared for results of SharedDisk.String.
func JoinSharedDisks(entries []string) string { return strings.Join(entries, ", ") }

// sharedDiskStart matches the start of an entry, with the end of the previous one. A comma alone can be part of a path.
var sharedDiskStart = regexp.MustCompile(`(?:^|\), )([^ /]+) \(`)

// ParseSharedDisks returns the disks in a value of Order.Shared.
func ParseSharedDisks(list string) (disks []SharedDisk) {
	list = strings.TrimSuffix(list, ")")
	places := sharedDiskStart.Split(list, -1)
	for i, start := range sharedDiskStart.FindAllStringSubmatch(list, -1) {
		disks = append(disks, SharedDisk{Target: start[1], On: places[i+1]})
	}
	return disks
}
