package image

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// Off has the writable disks of a guest that is off, in a QEMU without a machine. That QEMU only reads, and keeps
// nobody from writing, so the guest can be started at any time. What has been read is then of no use.
type Off struct {
	Disks   []Disk
	Monitor *qmp.Client // nil if there are no disks
	Close   func()
}

// OpenOff opens the disks of a guest that is off, until Close is called or ctx ends.
func OpenOff(ctx context.Context, h *virt.Host, i virt.Info) (*Off, error) {
	return openOff(ctx, h, i, startBareQEMU)
}

// DisksOff is Disks for a guest that is off.
func DisksOff(ctx context.Context, h *virt.Host, i virt.Info) ([]Disk, error) {
	off, err := OpenOff(ctx, h, i)
	if err != nil {
		return nil, err
	}
	defer off.Close()
	return off.Disks, nil
}

// bareQEMU starts a QEMU that can read the images.
type bareQEMU func(context.Context, *virt.Host, []mirror.Image) (monitor *qmp.Client, stop func(), err error)

func openOff(ctx context.Context, h *virt.Host, i virt.Info, start bareQEMU) (*Off, error) {
	domain, err := Resolved(ctx, h, i.Domain)
	if err != nil {
		return nil, err
	}
	disks, off := guestxml.WritableDisks(domain), &Off{Close: func() {}}
	if len(disks) == 0 {
		return off, nil
	}

	var files []mirror.Image
	for _, disk := range disks {
		if path := PathOf(disk); path != "" {
			files = append(files, mirror.Image{Path: path})
		}
	}
	if off.Monitor, off.Close, err = start(ctx, h, files); err != nil {
		return nil, err
	}
	if err := off.add(ctx, h, disks); err != nil {
		off.Close()
		return nil, err
	}
	return off, nil
}

// findEmulator is Host.Emulator. Tests replace it.
var findEmulator = (*virt.Host).Emulator

func startBareQEMU(ctx context.Context, h *virt.Host, files []mirror.Image) (*qmp.Client, func(), error) {
	starting, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	emulator, err := findEmulator(h, starting, false)
	if err != nil {
		return nil, nil, err
	}
	user, err := readerOfAll(starting, h, files)
	if err != nil {
		return nil, nil, err
	}
	return mirror.StartBare(ctx, user.Credential(), openTimeout, emulator)
}

// add opens the disks, and describes them.
func (o *Off) add(ctx context.Context, h *virt.Host, disks []*libvirtxml.DomainDisk) error {
	var tops []imageInfo
	for _, disk := range disks {
		drive, err := o.open(ctx, h, disk)
		if err != nil {
			return fmt.Errorf("open disk %s: %w", disk.Target.Dev, err)
		}
		d, err := describeDisk(ctx, h, disk, drive)
		if err != nil {
			return err
		}
		o.Disks, tops = append(o.Disks, d), append(tops, drive.Image)
	}

	fillAllocated(ctx, o.Disks, tops, func(remote []*Disk) {
		used, err := sampleThroughQEMU(ctx, o.Monitor, remote)
		for n, d := range remote {
			if d.Allocated = d.Size; err == nil {
				d.Allocated = used[n]
			}
		}
	})
	return nil
}

func (o *Off) open(ctx context.Context, h *virt.Host, disk *libvirtxml.DomainDisk) (*driveInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	name := "disk-" + disk.Target.Dev
	options, err := blockOptions(disk, func(auth *libvirtxml.DomainDiskAuth) (string, error) {
		return addSecret(ctx, h, o.Monitor, auth)
	})
	if err != nil {
		return nil, err
	}
	options["node-name"] = name
	if err := o.Monitor.Execute(ctx, "blockdev-add", options, nil); err != nil {
		return nil, err
	}

	var nodes []driveInfo
	if err := o.Monitor.Execute(ctx, "query-named-block-nodes", nil, &nodes); err != nil {
		return nil, err
	}
	if n := slices.IndexFunc(nodes, func(d driveInfo) bool { return d.Node == name }); n >= 0 {
		return &nodes[n], nil
	}
	return nil, errors.New("QEMU did not report its image")
}

// writerLock is the byte of an image that QEMU and its tools lock while they may write to it.
const writerLock = 101

// CheckNoWriter returns ErrImageInUse if a QEMU or one of its tools has one of the disks open for writing.
func CheckNoWriter(ctx context.Context, disks []Disk) error {
	for _, d := range disks {
		if !filepath.IsAbs(d.Image.Path) {
			continue
		}
		if err := checkLock(ctx, d.Image.Path, unix.Flock_t{Type: unix.F_WRLCK, Start: writerLock, Len: 1}); err != nil {
			return fmt.Errorf("%s: %w", d.Image.Path, err)
		}
	}
	return nil
}

// CheckOverlaid returns an error if a disk of a guest that is off lacks the overlay that its next session would create.
func CheckOverlaid(disks []Disk, copyShared bool) error {
	if n := slices.IndexFunc(disks, Disk.TakesOverlay); n >= 0 && !copyShared {
		return fmt.Errorf("disk %s on shared storage gets its overlay only when the guest runs; start it once",
			disks[n].Target)
	}
	return nil
}
