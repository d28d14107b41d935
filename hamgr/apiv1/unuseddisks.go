package apiv1

import "time"

// UnusedDisk is an image or a copy of a guest's disks that takes space on a host, and that no guest runs from.
type UnusedDisk struct {
	Host   string     `json:"host"`
	Domain string     `json:"domain,omitempty"`
	Kind   UnusedKind `json:"kind,omitempty"`
	// Paths has the files or the volume, followed by the files in storage pools that they link to. It has a directory
	// only if that cannot be read.
	Paths    []string  `json:"paths,omitempty"`
	Original string    `json:"original,omitempty"` // the name that a set-aside or replaced image had
	Bytes    uint64    `json:"bytes"`              // the space that it occupies; 0 if that is unknown
	Written  time.Time `json:"written,omitzero"`   // the time of the last write

	Deletable Deletable `json:"deletable"`
	Reason    string    `json:"reason"` // explains Deletable
}

// UnusedKind says what an UnusedDisk is.
type UnusedKind string

// The kinds of unused disks.
const (
	UnusedSetAside UnusedKind = "set-aside" // an image of the owner that the guest has left
	UnusedCopy     UnusedKind = "copy"      // hamgr's files in a directory of disk_dir
	UnusedDetached UnusedKind = "detached"  // a disk in disk_dir that was detached from its guest
	UnusedReplaced UnusedKind = "replaced"  // an image of the owner that a rollback has given a dated name
	UnusedOrphan   UnusedKind = "orphaned"  // a file in a storage pool that belongs to no copy
)

// Deletable says whether deleting an UnusedDisk would lose anything.
type Deletable string

// The answers. A host that could not be asked has one UnusedDisk with DeletableUnknown and without paths.
const (
	DeletableYes     Deletable = "yes"     // a newer copy exists
	DeletableMaybe   Deletable = "maybe"   // nothing needs it, but it may have data that exists nowhere else
	DeletableNo      Deletable = "no"      // a guest or a replica depends on it
	DeletableUnknown Deletable = "unknown" // it could not be examined
)
