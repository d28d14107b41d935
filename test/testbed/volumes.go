package testbed

import (
	"fmt"

	"github.com/hamgr/hamgr/test/lab"
)

// DiskDir is disk_dir on every host, unless Options.Config sets another one.
const DiskDir = "/var/lib/hamgr/disks"

// DataDir is hamgr's data directory on a test host. It is below the host's log directory, because that survives a
// simulated power failure and the root file system does not. A host with its own kernel mounts a separate file system
// there.
const DataDir = "/var/log/lab/data"

// localData replaces DataDir on a host that boots from its own disk.
const localData = "/var/lib/hamgr"

// SharedStorage is a directory that all hosts have, and can write to.
const SharedStorage = "/opt/hamgr/guest/shared"

// Volumes returns the volumes for Options.Volumes that hold disk_dir and the data directory. They are separate so that
// an fsync of the Raft log does not commit the journal under the replicas, which would hide a missing fsync.
func Volumes() []lab.Volume {
	return []lab.Volume{{Dir: DiskDir, Size: 8 << 30}, {Dir: DataDir, Size: 1 << 30}}
}

// PoolDir returns the directory of a storage pool.
func PoolDir(name string) string { return "/srv/" + name }

// PoolVolume returns a volume for Options.Volumes that holds a storage pool.
func PoolVolume(name string, size int64) lab.Volume {
	return lab.Volume{Dir: PoolDir(name), Size: size}
}

// PoolScript returns the commands that define and start a storage pool on a host.
func PoolScript(name string) string {
	return fmt.Sprintf(
		"mkdir -p %[1]s && virsh -q 'pool-define-as %[2]s dir --target %[1]s; pool-autostart %[2]s; pool-start %[2]s'",
		PoolDir(name), name)
}
