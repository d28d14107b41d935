package apiv1

// Bottleneck is the reason why replication slows a guest down.
type Bottleneck string

// The bottlenecks.
const (
	BottleneckMemory     Bottleneck = "memory"      // the guest changes its memory too quickly
	BottleneckDiskWrites Bottleneck = "disk-writes" // the hosts cannot process its disk writes any faster
	BottleneckBackupDisk Bottleneck = "backup-disk" // the backup host's storage cannot write them any faster
	BottleneckLink       Bottleneck = "link"        // the link to the backup host cannot carry them any faster
)

// Describe returns a clause about a guest with this bottleneck, followed by advice.
func (b Bottleneck) Describe(backupHost string) string {
	switch b {
	case BottleneckMemory:
		return "it changes its memory faster than the link to its backup host can carry, or than the hosts can process; " +
			"check the link and the load on both hosts, or reduce the guest's load"
	case BottleneckDiskWrites:
		return "it writes to its disks faster than the hosts can replicate; check the load on both hosts"
	case BottleneckBackupDisk:
		return "the storage on " + backupHost + " cannot keep up with its writes; give the replica faster storage"
	case BottleneckLink:
		return "its disk writes fill the link to " + backupHost + "; use a faster link"
	}
	return "of its " + string(b)
}
