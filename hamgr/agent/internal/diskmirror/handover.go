package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/internal/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// In a planned move the guest stays paused after its last commit, so the disks on this host equal the replica from
// which it continues. The new host tracks all later writes. If this host records that its disks are that image, it can
// become the backup host without anybody reading them; see handover.go in package replica.

// handoverTimeout limits the time to stop the old QEMU and to record its disks.
const handoverTimeout = 8 * time.Second

// handoverWatch observes the images of a session in case it ends with a planned move. Its zero value does nothing.
type handoverWatch struct {
	// files are the images and their backing files. They are open from the start of the session, because the kernel
	// reports a write-back error only to descriptors that were open when it occurred.
	files []*os.File

	// paused has the versions of files at the final commit. It is nil if the guest may have run here since.
	paused   []storage.FileVersion
	pausedAt time.Time
}

// open starts to watch a session's images. It fails if a change to one of them could go unnoticed.
func (w *handoverWatch) open(s Session) error {
	w.close()
	for _, disk := range guestxml.WritableDisks(s.Info.Domain) {
		i := slices.IndexFunc(s.Volumes, func(v image.Disk) bool { return v.Target == disk.Target.Dev })
		if err := w.openChain(s.Volumes[i], disk); err != nil {
			w.close()
			return fmt.Errorf("disk %s: %w", disk.Target.Dev, err)
		}
	}
	return nil
}

func (w *handoverWatch) openChain(volume image.Disk, disk *libvirtxml.DomainDisk) error {
	paths, err := filesOf(volume, disk)
	if err != nil {
		return err
	}
	if _, err := storage.VersionsOf(paths); err != nil {
		return err
	}
	for _, path := range paths {
		f, err := asuser.Read(path, os.Open)
		if err != nil {
			return err
		}
		w.files = append(w.files, f)
		if formatOf(volume) == "raw" {
			continue
		}
		if external, err := qcow2.HasDataFile(f); err != nil || external {
			return errors.Join(fmt.Errorf("%s may have an external data file", path), err)
		}
	}
	return nil
}

// filesOf returns the image of a disk and its backing files, if another QEMU would read the same disk from that image.
func filesOf(volume image.Disk, disk *libvirtxml.DomainDisk) ([]string, error) {
	switch format := formatOf(volume); {
	case volume.Shared != "" || volume.Backing != nil:
		return nil, errors.New("it is on shared storage")
	case disk.Source.Slices != nil:
		return nil, errors.New("it is a slice of a file")
	case format == "raw":
		return []string{volume.Image.Path}, nil
	case format != "qcow2":
		return nil, fmt.Errorf("its format is %s", format)
	}
	var opened []string
	for b := disk.BackingStore; b != nil && b.Format != nil; b = b.BackingStore { // an empty element ends the chain
		if b.Source == nil || b.Source.File == nil {
			return nil, errors.New("one of its backing images is not a file")
		}
		opened = append(opened, b.Source.File.File)
	}
	chain, err := storage.BackingChain(volume.Image.Path)
	if err != nil || !slices.EqualFunc(chain, opened, sameFile) {
		return nil, errors.Join(errors.New("its definition overrides its backing chain"), err)
	}
	return append([]string{volume.Image.Path}, chain...), nil
}

// formatOf returns the format of a disk's image. Newer versions of libvirt open a raw image without a format driver.
func formatOf(volume image.Disk) string {
	if volume.Image.Format == "file" {
		return "raw"
	}
	return volume.Image.Format
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

func (w *handoverWatch) versions() ([]storage.FileVersion, error) {
	var paths []string
	for _, f := range w.files {
		paths = append(paths, f.Name())
	}
	return storage.VersionsOf(paths)
}

// pause is called after the final commit of a move, while the guest is paused.
func (w *handoverWatch) pause() {
	w.paused, _ = w.versions() // without them, the next resync compares checksums
	w.pausedAt = time.Now()
}

// flush makes the images durable after QEMU has exited, and returns their final versions.
func (w *handoverWatch) flush() ([]storage.FileVersion, error) {
	for _, f := range w.files {
		if err := f.Sync(); err != nil {
			return nil, err
		}
	}
	now, err := w.versions()
	if err == nil && !slices.EqualFunc(w.paused, now, storage.FileVersion.SameWrites) {
		return nil, errors.New("they were written after the last checkpoint")
	}
	return now, err
}

func (w *handoverWatch) close() {
	for _, f := range w.files {
		f.Close()
	}
	*w = handoverWatch{}
}

// Reusable reports whether the disks on this host equal the final commit of a move, and can become the next replica.
func (m *Mirror) Reusable() bool { return m.handover.paused != nil }

// recordHandover records the disks of a guest that has moved to another host.
func (t *Tracker) recordHandover(ctx context.Context) {
	w := t.last.handover
	t.last.handover = handoverWatch{}
	p := t.node.Cluster.State().Protections[t.domain]
	moved := w.paused != nil && t.last.CheckStorage() == nil && p.UUID == t.last.session.Info.UUID
	if !moved || protocol.DutyOf(t.node.Name, p, false, protocol.Unknown) != protocol.Fence {
		w.close()
		return
	}
	// On a host that shuts down, the daemon is stopped as soon as its last guest runs elsewhere.
	ctx = context.WithoutCancel(ctx)
	// Stopping the copy frees its memory, which takes long for a large guest.
	stopping, cancel := context.WithTimeout(ctx, handoverTimeout+wire.Hello{MemoryBytes: p.Memory}.AllocationTime())
	defer cancel()
	err := t.stopPreviousCopy(stopping)
	if err != nil {
		w.close()
	} else {
		storing, cancel := context.WithTimeout(ctx, handoverTimeout)
		defer cancel()
		err = t.storeHandover(storing, &w)
	}
	if err != nil {
		t.log.Info("the disks on this host cannot be reused without comparing checksums", "cause", err)
	}
}

// stopPreviousCopy returns when the QEMU of the last session has exited. The cluster has fenced it.
func (t *Tracker) stopPreviousCopy(ctx context.Context) (err error) {
	qemu := t.last.session.QEMU
	if qemu != nil && !qemu.HasEnded() {
		err = t.node.Libvirt.Destroy(ctx, t.domain)
	}
	if !guestwatch.ExitsWithin(ctx, qemu, guestwatch.ExitTimeout) {
		return errors.Join(errors.New("the guest's previous QEMU may still write to them"), err)
	}
	return nil
}

// storeHandover flushes the images, records them and closes w. It does not wait longer than ctx for hung storage.
func (t *Tracker) storeHandover(ctx context.Context, w *handoverWatch) error {
	s := t.last.session
	h := node.Handover{Time: w.pausedAt, Images: map[string]image.Image{}}
	h.Hello = wire.Hello{
		Domain: s.Info.Name, UUID: s.Info.UUID, Primary: s.Policy.Primary, Generation: s.Policy.Generation,
		DomainXML: s.Info.XML, MemoryBytes: s.Info.MemoryBytes, Disks: node.WireDisks(s.Volumes),
		Boot: s.Policy.Mode == core.ModeRestart, Session: wire.HandoverOf(s.ID).Session,
	}
	for _, volume := range s.Volumes {
		if !image.IsFirmwareTarget(volume.Target) {
			h.Images[volume.Target] = image.Image{Path: volume.Image.Path, Format: formatOf(volume)}
		}
	}
	store := func() (err error) {
		defer w.close()
		if h.Hello.Firmware, err = image.ReadFirmware(s.Info.Domain); err != nil {
			return err
		}
		if h.Files, err = w.flush(); err != nil {
			return err
		}
		return t.node.HandoverOf(s.Info.UUID).Store(h)
	}
	stored := make(chan error, 1)
	go func() { stored <- store() }()
	select {
	case err := <-stored:
		return err
	case <-ctx.Done():
		return fmt.Errorf("flush the images: %w", ctx.Err())
	}
}
