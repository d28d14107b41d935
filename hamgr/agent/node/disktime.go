package node

import (
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// MergeMost bounds how long a live migration waits for the backup host to merge the disk writes that it has staged, in
// addition to DiskTime.
const MergeMost = 2 * time.Minute

// DiskTime returns how long a slow host may need to merge or to delete a copy of these disks.
func DiskTime(disks []wire.Disk) (merge, remove time.Duration) {
	var gib time.Duration
	for _, d := range disks {
		gib += time.Duration(d.Allocated >> 30)
	}
	return gib * 20 * time.Second, gib * 10 * time.Millisecond
}
