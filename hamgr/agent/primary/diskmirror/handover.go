package diskmirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/guestwatch"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// In a planned move the guest stays paused after its last commit, so the disks on this host equal the replica from
// which it continues. The new host tracks all later writes. If this host records that its disks are that image, it can
// become the backup host without anybody reading them; see handover.go in package replica.

// handoverTimeout limits the time to stop the old QEMU and to record its disks.
const handoverTimeout = 8 * time.Second

// Reusable reports whether the disks on this host equal the final commit of a move, and can become the next replica.
func (m *Mirror) Reusable() bool { return m.handover.paused != nil && !m.handover.needsCopy }

// watchHandover starts to watch the session's images. It also does so if they cannot become a replica, because a checksum
// resync finds its source in the record of the move.
func (m *Mirror) watchHandover() error {
	if err := m.handover.open(m.session); err != nil {
		return err
	}
	m.handover.needsCopy = slices.ContainsFunc(m.session.Volumes, m.isDeviceWithoutOverlay)
	return nil
}

// isDeviceWithoutOverlay must agree with the plan of a move; see apiv1.MovePreview.
func (m *Mirror) isDeviceWithoutOverlay(v image.Disk) bool {
	if !strings.HasPrefix(v.Image.Path, "/dev/") {
		return false
	}
	own, found, _ := image.OwnAt(m.libvirt, m.session.Info.UUID, v.Image.Path) // Without the record, it gets no overlay.
	return !found || own.MergesOnRequest()
}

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
	if err := t.stopAndStore(context.WithoutCancel(ctx), &w, p.Memory); err != nil {
		t.log.Info("the disks on this host cannot be reused without comparing checksums", "cause", err)
	}
}

// stopAndStore stops the previous QEMU of a guest with so much memory, records its disks, and closes w.
func (t *Tracker) stopAndStore(ctx context.Context, w *handoverWatch, memory uint64) error {
	// Stopping the copy frees its memory, which takes long for a large guest.
	stopping, cancel := context.WithTimeout(ctx, handoverTimeout+wire.Hello{MemoryBytes: memory}.AllocationTime())
	defer cancel()
	if err := t.stopPreviousCopy(stopping); err != nil {
		w.close()
		return err
	}

	storing, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	return t.storeHandover(storing, w)
}

// stopPreviousCopy returns when the QEMU of the last session has exited. The cluster has fenced it.
func (t *Tracker) stopPreviousCopy(ctx context.Context) (err error) {
	qemu := t.last.session.QEMU
	if qemu != nil && !qemu.HasEnded() {
		err = t.node.Libvirt.Destroy(ctx, t.domain)
	}
	if guestwatch.ExitsWithin(ctx, qemu, guestwatch.ExitTimeout) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("the guest's previous QEMU may still write to them: %w", err)
	}
	return errors.New("the guest's previous QEMU may still write to them")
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
		if slices.ContainsFunc(w.paused, func(v storage.FileVersion) bool { return v.Device }) {
			h.Stamps = t.setDevicesAside(ctx, s.Info.UUID, w.paused) // The flush then shows that nothing came before.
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

// setDevicesAside sets the guest's images aside at once, and returns Handover.Stamps. The resync compares checksums for
// a device that is missing there.
func (t *Tracker) setDevicesAside(ctx context.Context, uuid string, files []storage.FileVersion) map[string]string {
	state := t.node.Cluster.State()
	xml, err := t.node.Host(state.Nodes[state.Protections[t.domain].Primary]).Definition(ctx, t.domain)
	if err == nil {
		err = t.node.SetAside(ctx, t.domain, uuid, xml)
	}
	if err != nil {
		t.log.Info("the guest's devices were not set aside in time", "cause", err)
	}

	stamps := map[string]string{}
	for _, v := range files {
		if o, _, _ := image.OwnAt(t.node.Libvirt, uuid, v.Path); v.Device && o.IsAside {
			stamps[v.Path] = o.Stamp
		}
	}
	return stamps
}
