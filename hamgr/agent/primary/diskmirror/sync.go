package diskmirror

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
)

const (
	// progressInterval is how often QEMU is asked for the progress of the initial sync.
	progressInterval = 50 * time.Millisecond
	// stallTimeout limits the time for which the initial sync makes no progress.
	stallTimeout = time.Minute
)

// Sync sends what the backup host lacks of the disks, and returns the number of bytes. From then on, the backup host
// receives every write. Its writes belong to epoch 1.
func (m *Mirror) Sync() (copied uint64, err error) {
	s := m.session
	if len(s.Volumes) == 0 {
		return 0, nil
	}
	if err := m.watchHandover(); err != nil {
		m.log.Info("a planned move will need a full or a checksum resync", "cause", err)
	}

	if err := m.stopJobs(m.ctx); err != nil { // An earlier session may have left some.
		return 0, fmt.Errorf("stop the mirror jobs of an earlier session: %w", err)
	}
	m.sending.Go(func() { m.queue.run(s.Sender.Disk) })
	s.Sender.FollowGrants(len(s.Volumes), m.queue.grant)
	if s.Policy.Mode == core.ModeRestart {
		m.queue.update(func() { m.queue.epochs = diskEpochs })
	} else {
		m.cache = newWriteback(len(s.Volumes))
		go m.cache.run(m.ctx, s.Volumes, startWriteback)
	}

	if err := m.copy(); err != nil {
		return 0, m.blameForeignJob(err)
	}
	m.cleanUpCopies(m.ctx)

	m.tpm = findTPM(s.Volumes)
	if err := m.tpm.send(m.queue.put); err != nil {
		return 0, err
	}

	copied = uint64(m.queue.open().bytes)
	m.log.Info("the disk sync is complete", "sent", copied, "all", s.startsEmpty())
	m.bitmaps = m.newBitmaps()
	m.atExit = m.watchExit()
	m.synced.Store(m)
	return copied, nil
}

// startsEmpty reports whether the backup host has no older copy of the disks.
func (s Session) startsEmpty() bool { return s.Accepted.Since == nil && !s.Accepted.Older }

// copy starts mirroring the guest's writes, and then sends the data from before. A job may miss the writes that
// complete before it is in sync, so the disks are read only after that.
func (m *Mirror) copy() error {
	for i, disk := range m.mirrored() {
		disk.Rest = true
		if err := m.startJob(i, disk); err != nil {
			return fmt.Errorf("mirror disk %s: %w", disk.Name, err)
		}
	}
	if err := m.awaitCopy(); err != nil {
		return err
	}
	if m.hostWrites != nil {
		m.yielder = inflight.NewYielder(guestRequests(m.ctx, m.monitor), m.hostWrites.Load)
	}
	return m.sendOld()
}

func (m *Mirror) mirrored() []mirror.Disk { return mirrored(m.session.Volumes, m.budget.most) }

// mirrored returns the volumes that QEMU can mirror, which excludes the TPM state.
func mirrored(volumes []image.Disk, speed uint64) (list []mirror.Disk) {
	for _, disk := range volumes {
		if disk.Target == image.TPMTarget {
			continue
		}
		list = append(list, mirror.Disk{
			Name: disk.Target, Node: disk.Node, Size: disk.Size, Speed: speed, Top: disk.Backing != nil,
		})
	}
	return list
}

func (m *Mirror) startJob(i int, disk mirror.Disk) error {
	ctx, cancel := context.WithTimeout(m.ctx, commandTimeout)
	defer cancel()
	return mirror.Start(ctx, m.monitor(), disk, func(conn *net.UnixConn) {
		m.conns = append(m.conns, conn)
		m.servers.Go(func() {
			v := m.session.Volumes[i]
			to := lenientTarget{&target{
				queue: m.queue, cache: m.cache, count: m.hostWrites, disk: i, cluster: v.Cluster, size: v.Size,
			}}
			if err := nbd.Serve(conn, v.Size, to); err != nil {
				m.log.Info("a disk is no longer mirrored", "disk", disk.Name, "cause", err)
			}
			conn.Close()
		})
	})
}

// awaitCopy waits until all mirror jobs are in sync, and parks them.
func (m *Mirror) awaitCopy() error {
	ctx, c := m.ctx, m.monitor()
	var last mirror.Progress
	for moved := time.Now(); ; {
		p, err := mirror.Query(ctx, c)
		switch {
		case err != nil:
			return err
		case p.Jobs < len(m.conns):
			return ErrStopped
		case p.Synced:
			return m.park()
		case p.Done > last.Done:
			last, moved = p, time.Now()
		case time.Since(moved) > stallTimeout:
			return fmt.Errorf("the initial disk sync has stalled at %d of %d MiB; "+
				"check that the backup host is reachable and that its disk is fast enough", p.Done>>20, p.Total>>20)
		}

		m.session.Progress(p.Done, p.Total)
		if err := wait.Sleep(ctx, progressInterval); err != nil {
			return err
		}
	}
}

func (m *Mirror) park() error {
	ctx, cancel := context.WithTimeout(m.ctx, stallTimeout)
	defer cancel()
	defer m.queue.widen()()
	return mirror.Park(ctx, m.monitor())
}
