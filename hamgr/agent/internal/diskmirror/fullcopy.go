package diskmirror

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/internal/jobscan"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// If the disks cannot be read from QEMU's NBD server, the mirror jobs copy them instead.

// startOver lets the mirror jobs copy the whole disks. That needs no NBD server in QEMU, but they also send every hole.
func (m *Mirror) startOver() error {
	if err := m.stopJobs(m.ctx); err != nil {
		return err
	}
	m.disconnect()
	// The copy overwrites the backup host's disks, so no later session may rely on the old bitmaps.
	if err := removeBitmaps(m.ctx, m.libvirt, m.monitor(), m.session.Policy.Domain); err != nil {
		return err
	}
	for i, disk := range m.mirrored() {
		if err := m.startCopy(i, disk); err != nil {
			return fmt.Errorf("copy disk %s: %w", disk.Name, err)
		}
	}
	return m.awaitCopy()
}

// startCopy starts a mirror job that also copies the disk's old data.
func (m *Mirror) startCopy(i int, disk mirror.Disk) error {
	ctx, cancel := context.WithTimeout(m.ctx, stallTimeout)
	defer cancel()
	defer m.queue.widen()() // QEMU waits for the guest's writes when it reopens an image.
	return m.copyJob(disk).Start(ctx, func() error { return m.startJob(i, disk) })
}

// copyJob describes the job of startCopy.
func (m *Mirror) copyJob(disk mirror.Disk) jobscan.Job {
	job := jobscan.Job{Monitor: m.monitor(), Kind: jobscan.FullCopy, ID: mirror.JobOf(disk), Node: disk.Node}
	if disk.Top {
		job.Kind = jobscan.TopCopy
	}
	for _, defined := range guestxml.WritableDisks(m.session.Info.Domain) {
		if defined.Target.Dev == disk.Name {
			job.Driver = defined.Driver
		}
	}
	return job
}
