package replication

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/snapshot"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// A session looks for the end of a foreign job every foreignJobInterval, and fails after foreignJobTimeout.
const foreignJobInterval, foreignJobTimeout = 2 * time.Second, 24 * time.Hour

// awaitForeignJob waits while a backup tool, for example, occupies the guest's disks. An error would count against the
// backup host, and the next one would need all data. The wait precedes the search for the disks and their bitmaps,
// which a job hides, and takes no other guest's turn.
func awaitForeignJob(l *link, cluster Cluster, find func() (string, error)) error {
	if !l.policy.Disks {
		return nil
	}
	var reported string
	for began := time.Now(); time.Since(began) < foreignJobTimeout; {
		switch job, err := find(); {
		case err != nil && reported != "": // The job may still be running.
		case job == "": // The next step reports a QEMU that does not respond.
			return nil
		case job != reported:
			reported = job
			cluster.Report(l.command(core.Trouble, "it gets no replica until "+job+" on "+l.policy.Primary+" has ended"), nil)
		}
		if err := wait.Sleep(l.ctx, foreignJobInterval); err != nil {
			return err
		}
	}
	return fmt.Errorf("%s has occupied its disks for a day; end it with virsh domjobabort or virsh blockjob", reported)
}

// foreignJob is diskmirror.ForeignJob for the session's guest, which has no jobs once its QEMU is gone.
func (l *link) foreignJob() (string, error) {
	if snapshot.Busy(l.policy.Domain) { // Its command has ended the solo period early.
		return "the change of a snapshot", nil
	}
	if !virt.ProcessAlive(virt.QEMUPID(l.policy.Domain)) {
		return "", nil
	}
	return diskmirror.ForeignJob(l.ctx, l.node.Libvirt.Monitor(l.policy.Domain))
}
