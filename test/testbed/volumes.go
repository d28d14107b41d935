package testbed

import "github.com/hamgr/hamgr/test/lab"

// DiskDir is disk_dir on every host, unless Options.Config sets another one.
const DiskDir = "/var/lib/hamgr/disks"

// Volumes returns the volumes for Options.Volumes that hold disk_dir and the data directory. They are separate so that
// an fsync of the Raft log does not commit the journal under the replicas, which would hide a missing fsync.
func Volumes() []lab.Volume {
	return []lab.Volume{{Dir: DiskDir, Size: 8 << 30}, {Dir: DataDir, Size: 1 << 30}}
}
