package replication

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/console"
	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskfault"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// prepareGuest checks the guest, starts watching its QEMU, and returns the volumes to replicate.
func (s *Session) prepareGuest() (volumes []image.Disk, err error) {
	g, l, o := s.guest, s.link, s.link.policy
	if err := s.inspectGuest(); err != nil {
		return nil, err
	}
	if g.Disks.ReturnToOwnImages(l.ctx, o, l.info) {
		if err := s.inspectGuest(); err != nil {
			return nil, err
		}
	}

	s.suspension.pauseReason() // This records that the guest was running.
	if err := g.QEMU.watch(l.info.PID); err != nil {
		return nil, fmt.Errorf("watch the guest's QEMU: %w", err)
	}

	l.qemu = g.QEMU.Process()
	l.workers.Go(func() { watchProcess(l, g.Events) })
	pid, displays := l.info.PID, guestxml.Devices(l.info.Domain).Graphics
	l.workers.Go(func() { console.WatchSPICE(l.ctx, l.log, pid, displays) })
	l.workers.Go(func() { s.diskPauses().watch() })
	if err := l.awaitQuickDisks(g.Cluster, g.Stats); err != nil {
		return nil, err
	}
	if err := l.awaitTurn(); err != nil {
		return nil, err
	}
	if volumes, err = findDisks(l); err != nil {
		return nil, err
	}

	if err := recheckDefinition(l); err != nil {
		return nil, err
	}
	if err := checkStorage(l, volumes); err != nil {
		return nil, err
	}

	if err := s.watchDisks(diskfault.Drives(l.info, volumes)); err != nil {
		return nil, err
	}
	if err := keepDetached(l, volumes); err != nil {
		return nil, fmt.Errorf("keep the detached disks: %w", err)
	}

	g.Node.RecordOwn(l.ctx, l.info, volumes)
	pools.Name(l.ctx, g.Node.Libvirt, volumes, o.Origins)
	l.reportSize(g.Cluster, volumes)
	if o.Mode == core.ModeRestart { // Without checkpoints, UEFI variables and TPM state are replicated as disks.
		firmware, err := image.FirmwareDisks(l.ctx, g.Node.Libvirt, l.info)
		if err != nil {
			return nil, err
		}
		volumes = append(volumes, firmware...)
	}
	if err := g.Output.Attach(node.Taps(l.info.NICs)); err != nil {
		return nil, err
	}
	g.QEMU.Recover(l.ctx, false)
	return volumes, errors.Join(g.Node.Notes.Primary(o), g.Node.Changes.Copied(o))
}

// checkStorage returns an error if a volume has failed. The backup host must not give up an older copy for it.
func checkStorage(l *link, volumes []image.Disk) error {
	for _, v := range volumes {
		if err := l.node.Storage.Failed(v.Image.Path); err != nil {
			return fmt.Errorf("disk %s: %w", v.Target, err)
		}
	}
	return nil
}

// hasSuspect returns wire.Hello.Suspect.
func hasSuspect(n *node.Node, volumes []image.Disk) bool {
	return slices.ContainsFunc(volumes, func(v image.Disk) bool { return n.Storage.Suspects(v.Image.Path) })
}

// inspectGuest reads and checks the guest's definition, once its disks have no block job.
func (s *Session) inspectGuest() (err error) {
	l := s.link
	if err := awaitForeignJob(l, s.guest.Cluster, l.foreignJob); err != nil {
		return err
	}
	if l.info, err = s.guest.Node.Libvirt.Lookup(l.ctx, l.policy.Domain); err != nil {
		return err
	}
	return checkGuest(l)
}

// watchDisks follows the errors of the drives. Without checkpoints, their stalls need a watcher too.
func (s *Session) watchDisks(drives []diskfault.Drive) error {
	l, info := s.link, s.link.info
	if l.policy.Mode == core.ModeRestart {
		guest := diskfault.GuestOn(l.node, l.policy.Domain)
		l.workers.Go(func() { guest.NoteBlockage(l.ctx, l.node.Libvirt.Monitor(guest.Name), info, drives) })
	}
	return s.faults.Start(&l.workers, l.node.Libvirt, drives)
}

// checkGuest returns an error if the guest cannot be replicated as it is now. It may have changed since it was
// protected.
func checkGuest(l *link) error {
	o := l.policy
	if err := checkDefinition(o, l.info); err != nil {
		return err
	}

	last := image.LastRun{Host: o.Primary, UUID: o.UUID, Generation: o.Generation}
	disks, err := image.CheckNewest(l.ctx, l.node.Libvirt, o.Domain, last, l.node.Name, false)
	if err := refuseOutdated(o, disks, err); err != nil {
		return err
	}
	if o.Phase == core.Off { // The replica may have the only good copy of an image.
		if err := image.CheckIntact(l.ctx, l.node.Libvirt, o.Domain); err != nil {
			return err
		}
	}
	return keepEarlierCopies(l.ctx, l.node, o, disks)
}

func checkDefinition(o core.Protection, guest virt.Info) error {
	if problems := guestxml.Check(guest.Domain, o.Mode); len(problems) > 0 {
		return fmt.Errorf("%s cannot be protected in its current state: %s", o.Domain, problems)
	}
	return nil
}

// recheckDefinition finds a disk that must not be mirrored, and that was attached while the session waited.
func recheckDefinition(l *link) error {
	now, err := l.node.Libvirt.Inspect(l.ctx, l.policy.Domain)
	if err != nil {
		return err
	}
	return checkDefinition(l.policy, now)
}

// refuseOutdated takes the results of image.CheckNewest, and returns an error unless the disks may be replicated.
func refuseOutdated(o core.Protection, disks apiv1.GuestDisks, err error) error {
	if err != nil && !errors.Is(err, image.ErrNotRecorded) { // A full disk_dir must not prevent a replica.
		return fmt.Errorf("check whether %s has its newest disks: %w", o.Domain, err)
	}
	if disks.RunsOlder() || o.Phase == core.Off && disks.Problem() != "" { // Their replica would replace the newest copy.
		return fmt.Errorf("%s would use outdated disks: %s; %s", o.Domain, disks.Problem(), disks.Advice())
	}
	return nil
}

// findDisks returns the guest's writable disks. It first puts an overlay on each disk on shared storage, so
// that the backup host needs only a copy of the overlay.
func findDisks(l *link) ([]image.Disk, error) {
	host, o := l.node.Libvirt, l.policy
	volumes, err := image.Disks(l.ctx, host, l.info)
	if err != nil || o.CopyShared || !slices.ContainsFunc(volumes, image.Disk.TakesOverlay) {
		return volumes, err
	}
	store, guest := l.node.Disks(), diskstore.Guest{Name: o.Domain, UUID: o.UUID}
	if err := store.CheckFree(guest, o.Generation, l.node.Cluster.State()); err != nil {
		return nil, err
	}
	if err := image.CreateOverlays(l.ctx, host, o.Domain, store.CopyDir(guest, o.Generation), volumes); err != nil {
		return nil, err
	}
	if l.info, err = host.Lookup(l.ctx, o.Domain); err != nil {
		return nil, err
	}
	return image.Disks(l.ctx, host, l.info)
}

// keepDetached ensures that this host keeps the guest's disks that the session does not replicate.
func keepDetached(l *link, volumes []image.Disk) error {
	var paths []string
	for _, v := range volumes {
		paths = append(paths, v.Image.Path)
	}
	guest := diskstore.Guest{Name: l.policy.Domain, UUID: l.policy.UUID}
	detached, err := l.node.Disks().PrepareSession(guest, paths, l.node.Cluster.State())
	if len(detached) > 0 {
		l.log.Info("keeping detached disks until they are deleted manually", "files", detached)
	}
	return err
}
