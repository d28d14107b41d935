package diskmirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/internal/blockjob"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// If the disks cannot be read from QEMU's NBD server, the mirror jobs copy them instead.
//
// QEMU can crash if a job fails or is cancelled while it copies old data and the guest's writes wait for it. The jobs
// therefore copy as much as possible in the background. A QEMU that cannot leave that mode gets no full copy.

var errNoFullCopy = errors.New("QEMU before 8.2 cannot copy the disks safely without its NBD server; " +
	"if a backup tool is using that server, the sync continues after the backup")

var errWritesTooFast = errors.New("the guest writes too fast for a full copy; " +
	"the sync continues when QEMU's NBD server is free")

// maxLastPass limits what is copied while the guest's writes wait, and so the time in which QEMU could crash.
const maxLastPass = 64 << 20

// startOver lets the mirror jobs copy the whole disks. That needs no NBD server in QEMU, but they also send every hole.
func (m *Mirror) startOver() error {
	if possible, err := mirror.CanBlockWrites(m.ctx, m.monitor()); !possible {
		return cmp.Or(err, errNoFullCopy)
	}
	if err := m.stopJobs(m.ctx); err != nil {
		return err
	}
	m.disconnect()
	// The copy overwrites the backup host's disks, so no later session may rely on the old bitmaps.
	if err := removeBitmaps(m.ctx, m.libvirt, m.monitor(), m.session.Policy.Domain); err != nil {
		return err
	}

	for i, disk := range m.mirrored() {
		disk.Background = true
		if err := m.startCopy(i, disk); err != nil {
			return fmt.Errorf("copy disk %s: %w", disk.Name, err)
		}
	}
	if err := m.endBackground(); err != nil {
		return err
	}
	return m.awaitCopy()
}

// endBackground waits until the jobs gain nothing more in the background, and then makes the guest's writes wait for
// them.
func (m *Mirror) endBackground() error {
	var pass copyPass
	var left uint64
	err := m.awaitJobs(true, func(p mirror.Progress) bool {
		left = p.Total - p.Done
		return pass.isLast(p)
	})
	if err != nil {
		return err
	}
	if left > maxLastPass {
		return errWritesTooFast
	}
	for _, disk := range m.mirrored() {
		if err := mirror.BlockWrites(m.ctx, m.monitor(), disk); err != nil {
			return fmt.Errorf("mirror disk %s: %w", disk.Name, err)
		}
	}
	return nil
}

// copyPass is one pass of a background copy, which sends what the guest has written during the previous pass.
type copyPass struct {
	length uint64 // in bytes; 0 before the first pass
	end    uint64 // the value of Progress.Done at which it is complete
}

// isLast follows the passes. It reports whether little is left, or a whole pass has failed to halve the remainder.
func (c *copyPass) isLast(p mirror.Progress) bool {
	left := p.Total - p.Done
	switch {
	case p.Scanning:
		return false
	case left <= mirror.CopyBuffer:
		return true
	case p.Done < c.end:
		return false
	case c.length > 0 && left > c.length/2:
		return true
	}
	*c = copyPass{length: left, end: p.Total}
	return false
}

// startCopy starts a mirror job that also copies the disk's old data. It may wait for the job's scan, so only each of
// its commands has a time limit. The wait ends if the storage fails.
func (m *Mirror) startCopy(i int, disk mirror.Disk) error {
	defer m.queue.widen()() // QEMU waits for the guest's writes when it reopens an image.
	ctx, cancel := context.WithCancelCause(m.ctx)
	defer cancel(nil)
	go func() { cancel(wait.Poll(ctx, time.Second, func() (bool, error) { return false, m.CheckStorage() })) }()
	return m.copyJob(disk).Start(ctx, func() error { return m.startJob(i, disk) })
}

// cleanUpCopies removes what the full copies of this or an earlier session no longer need.
func (m *Mirror) cleanUpCopies(ctx context.Context) {
	defer m.queue.widen()()
	s := m.session
	err := blockjob.CleanUp(ctx, s.Policy.Domain, m.monitor(), func() (*libvirtxml.Domain, error) {
		return s.Info.Domain, image.CheckResponding(ctx, m.libvirt, s.Info.Domain)
	})
	if err != nil {
		m.log.Info("could not remove the temporary block nodes of a disk copy; this is harmless", "err", err)
	}
}

// copyJob describes the job of startCopy.
func (m *Mirror) copyJob(disk mirror.Disk) blockjob.Job {
	job := blockjob.Job{
		Guest: m.session.Policy.Domain, Monitor: m.monitor(), Kind: blockjob.FullCopy, ID: mirror.JobOf(disk), Node: disk.Node,
	}
	if disk.Top {
		job.Kind = blockjob.TopCopy
	}
	for _, defined := range guestxml.WritableDisks(m.session.Info.Domain) {
		if defined.Target.Dev == disk.Name {
			job.Driver = defined.Driver
		}
	}
	return job
}
