package storageid

// ID identifies an object. It is stored, and stays valid across reboots. A field that the storage cannot provide is
// empty, and is not compared. An ID with only a Name therefore stands for whatever has that name.
type ID struct {
	Name string `json:"name"` // an absolute path, or the name of a network disk

	// Label is an identifier that the object carries, such as the UUID of a volume or the marker in a pool. It outranks
	// the other fields, because it survives when the object is copied.
	Label string `json:"label,omitempty"`

	File       Node   `json:"file,omitzero"`        // of a file or a directory
	Mount      string `json:"mount,omitempty"`      // the mount point above a file or a directory
	FileSystem Node   `json:"file_system,omitzero"` // the directory that was mounted there
}

// Distinct reports whether the ID tells its object from a later one with the same name. Nothing may be deleted on the
// evidence of an ID that is not distinct.
func (id ID) Distinct() bool { return id.Label != "" || id.File.Inode != 0 }

func (id ID) matches(found ID) bool {
	if id.Label != "" {
		return id.Label == found.Label
	}
	if !id.File.matches(found.File) {
		return false
	}
	// The roots of most file systems have the same inode number, and so do their first files.
	return id.File.unique() && found.File.unique() || id.Mount == "" || id.onFileSystemOf(found)
}

func (id ID) onFileSystemOf(found ID) bool {
	return id.Mount == found.Mount && id.FileSystem.matches(found.FileSystem)
}

// Node identifies a file or a directory within its file system. It has no device number, which a reboot can change.
type Node struct {
	Inode uint64 `json:"inode"`

	// File systems reuse the numbers of deleted inodes. One of these fields tells their users apart.
	Born int64 `json:"born_ns,omitempty"`
	// Handle comes from name_to_handle_at(2). It is set only if the time of birth is unknown, as on NFS
	Handle string `json:"handle,omitempty"`
}

func (n Node) matches(found Node) bool {
	return agree(n.Inode, found.Inode) && agree(n.Born, found.Born) && agree(n.Handle, found.Handle)
}

// agree reports whether two values are equal, or one is unknown.
func agree[T comparable](a, b T) bool {
	var unknown T
	return a == b || a == unknown || b == unknown
}

// unique reports whether a node on another file system is unlikely to match. mkfs sets times in whole seconds.
func (n Node) unique() bool { return n.Born%1e9 != 0 }
