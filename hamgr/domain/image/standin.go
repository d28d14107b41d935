package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/nameuuid"
	"github.com/hamgr/hamgr/internal/wait"
)

// libvirt copies, merges and resizes only the disks of active domains. For a guest that is off, it does so in a
// stand-in: a transient domain that has one of the guest's disks, and stays paused.
//
// A start by hamgr waits for the lock on the guest's merges, which is held as long as the stand-in exists. A start
// through libvirt fails on QEMU's lock of the image. A network disk has no such lock, so there the start wins.

// standInPoll is how often libvirt is asked whether the guest is still off. Tests replace it.
var standInPoll = 500 * time.Millisecond

// ErrStarted means that the work on a disk was given up, because its guest is no longer off.
var ErrStarted = errors.New("the guest was started, and keeps its present disk; repeat the command")

// standIn is the stand-in for one disk.
type standIn struct {
	host               *virt.Host
	guest              virt.Info
	name, uuid, target string

	// handle keeps the connection open that has created the domain. libvirt destroys the domain when that closes, and
	// the host closes its surplus connections at any time.
	handle atomic.Pointer[libvirt.Domain]
}

// withStandIn calls work while a stand-in has a disk of a guest that is off. Errors: ErrStarted, and the cause of ctx.
func withStandIn(ctx context.Context, h *virt.Host, name, target string, work func(context.Context, *standIn) error) error {
	i, err := h.Inspect(ctx, name)
	if err != nil {
		return err
	}
	unlock, err := lockMerges(ctx, i.UUID)
	if err != nil {
		return err
	}
	defer unlock()

	s := &standIn{host: h, name: virt.StandInName(i.UUID), target: target}
	s.uuid = nameuuid.New(nameuuid.OID, s.name)
	if err := cmp.Or(s.destroy(ctx), settleNotes(ctx, h, i.UUID)); err != nil {
		return err
	}
	if err := s.inspectGuest(ctx, name, i.UUID); err != nil {
		return err
	}
	loan, err := LendFor(ctx, h, name)
	if err != nil {
		return err
	}
	defer loan.End(ctx)
	if err := s.inspectGuest(ctx, name, i.UUID); err != nil {
		return err
	}

	defer s.hold(nil)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err = s.create(ctx); err == nil {
		watcher.Go(func() { cancel(s.awaitStart(ctx)) })
		err = work(ctx, s)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return errors.Join(err, s.destroy(context.WithoutCancel(ctx)))
}

func (s *standIn) inspectGuest(ctx context.Context, name, uuid string) (err error) {
	if s.guest, err = s.host.Inspect(ctx, name); err == nil && (!s.guest.IsOff() || s.guest.UUID != uuid) {
		return ErrStarted
	}
	return err
}

func (s *standIn) create(ctx context.Context) error {
	d, err := s.definition()
	if err != nil {
		return err
	}
	text, err := d.Marshal()
	if err != nil {
		return err
	}
	// A start that outlived ctx would keep the disk locked.
	return s.host.WhileStarting(context.WithoutCancel(ctx), s.name, "open the disk", func(c *libvirt.Connect) error {
		d, err := c.DomainCreateXML(text, standInFlags)
		s.hold(d)
		return err
	})
}

// hold replaces the handle. d may be nil.
func (s *standIn) hold(d *libvirt.Domain) {
	if old := s.handle.Swap(d); old != nil {
		_ = old.Free() // It fails only for an invalid handle.
	}
}

// standInFlags also make libvirt destroy the stand-in if this process is killed. Its test driver accepts no flags.
var standInFlags = libvirt.DOMAIN_START_PAUSED | libvirt.DOMAIN_START_AUTODESTROY

// definition returns a machine without a network. Its only boot device is an empty drive, so it would not run the
// guest's software even if somebody resumed it.
func (s *standIn) definition() (*libvirtxml.Domain, error) {
	guest := s.guest.Domain
	disks := guestxml.WritableDisks(guest)
	n := slices.IndexFunc(disks, func(d *libvirtxml.DomainDisk) bool { return d.Target.Dev == s.target })
	if n < 0 {
		return nil, fmt.Errorf("%s has no writable disk %s", guest.Name, s.target)
	}

	own := disks[n]
	disk := libvirtxml.DomainDisk{
		Source: own.Source, BackingStore: own.BackingStore, Auth: own.Auth, Encryption: own.Encryption,
		Target: &libvirtxml.DomainDiskTarget{Dev: s.target, Bus: "virtio"},
	}
	if d := own.Driver; d != nil {
		disk.Driver = &libvirtxml.DomainDiskDriver{
			Name: d.Name, Type: d.Type, Cache: d.Cache, IO: d.IO, Discard: d.Discard, DetectZeros: d.DetectZeros,
		}
		if d.Cache == "unsafe" { // QEMU would not flush the new image before the old one is deleted.
			disk.Driver.Cache = "writeback"
		}
	}
	drive := libvirtxml.DomainDisk{
		Device: "cdrom", Target: &libvirtxml.DomainDiskTarget{Dev: "sda", Bus: "scsi"}, Boot: &libvirtxml.DomainDeviceBoot{Order: 1},
	}
	if s.target == drive.Target.Dev {
		drive.Target.Dev = "sdb"
	}

	return &libvirtxml.Domain{
		Type: guest.Type, Name: s.name, UUID: s.uuid, Title: "hamgr is changing a disk of a guest that is off",
		Metadata: &libvirtxml.DomainMetadata{XML: guestxml.Text(virt.TestMark(guest.Name))},
		Memory:   &libvirtxml.DomainMemory{Value: 32, Unit: "MiB"},
		OS:       &libvirtxml.DomainOS{Type: guest.OS.Type},
		SecLabel: guest.SecLabel,
		Devices: &libvirtxml.DomainDeviceList{
			Emulator:    guest.Devices.Emulator,
			Disks:       []libvirtxml.DomainDisk{disk, drive},
			Controllers: []libvirtxml.DomainController{{Type: "usb", Model: "none"}, {Type: "scsi", Model: "virtio-scsi"}},
			MemBalloon:  &libvirtxml.DomainMemBalloon{Model: "none"},
		},
	}, nil
}

func (s *standIn) destroy(ctx context.Context) error { return destroyStandIn(ctx, s.host, s.name) }

func destroyStandIn(ctx context.Context, h *virt.Host, name string) error {
	return h.DestroyIf(ctx, name, func(d *libvirt.Domain) (bool, error) {
		defined, err := d.IsPersistent() // That would be somebody else's.
		return !defined, err
	})
}

// awaitStart returns ErrStarted when the guest runs, or nil when ctx ends.
func (s *standIn) awaitStart(ctx context.Context) error {
	for wait.Sleep(ctx, standInPoll) == nil {
		if i, err := s.host.Inspect(ctx, s.guest.Name); err == nil && hasStarted(i) { // After an error, the work fails too.
			return ErrStarted
		}
	}
	return nil
}

// hasStarted ignores a start that is under way, which usually fails on the lock.
func hasStarted(i virt.Info) bool { return i.Lives() && i.Reason != virt.ReasonStartingUp }

// checkOff returns ErrStarted unless the guest is still off.
func (s *standIn) checkOff(ctx context.Context) error {
	i, err := s.host.Inspect(ctx, s.guest.Name)
	if err == nil && !i.IsOff() {
		return ErrStarted
	}
	return cmp.Or(err, ctx.Err())
}

// RemoveStandIns destroys the stand-ins that have outlived their work, as after a crash of libvirt.
func RemoveStandIns(ctx context.Context, h *virt.Host) error {
	all, err := h.List(ctx)
	for name := range all {
		if guest := virt.StandsInFor(name); guest != "" && mergeLock(guest).TryAcquire(1) {
			err = errors.Join(err, destroyStandIn(ctx, h, name))
			mergeLock(guest).Release(1)
		}
	}
	return err
}
