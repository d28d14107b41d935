package diskmirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/storage/wire"
)

// The disks of a guest that is off are sent like the initial sync of a running one. There are no mirror jobs, so the
// epoch may be committed only if nothing has written to the images meanwhile.

// offCommitTimeout limits the other host's flush and its definition of the guest, in addition to node.DiskTime.
const offCommitTimeout = 10 * time.Minute

// SendOff sends what the other host lacks of the disks in a QEMU without a guest, and has that committed unless
// unchanged returns an error. It ends the session.
func SendOff(ctx context.Context, n *node.Node, log *slog.Logger, s Session, qemu *qmp.Client, unchanged func() error) error {
	m := NewTracker(n, s.Policy.Domain, log).NewMirror(ctx, s)
	m.monitor, m.yielder = func() *qmp.Client { return qemu }, inflight.NewYielder(n.GuestWrites.Load)
	return m.sendOff(unchanged)
}

func (m *Mirror) sendOff(unchanged func() error) (err error) {
	s := m.session
	m.sending.Go(func() { m.queue.run(s.Sender.Disk) })
	s.Sender.FollowGrants(len(s.Volumes), m.queue.grant)
	defer func() {
		s.Abort(cmp.Or(err, errClosed))
		m.queue.fail(errClosed)
		m.sending.Wait()
	}()
	if len(s.Volumes) > 0 && s.Accepted.Since == nil { // Otherwise the other host has everything.
		if err := m.sendOld(); err != nil {
			return err
		}
	}

	flush, _ := node.DiskTime(node.WireDisks(s.Volumes))
	defer time.AfterFunc(offCommitTimeout+flush, func() { s.Abort(errCopyStall) }).Stop()
	end := wire.NewCheckpoint()
	end.Reset(1)
	if end.DiskWrites, err = m.queue.endEpoch(); err != nil {
		return err
	}
	if err := m.AwaitSent(1); err != nil {
		return err
	}
	if err := unchanged(); err != nil {
		return err
	}
	if err := s.Sender.End(m.ctx, end); err != nil {
		return err
	}
	_, err = s.Sender.WaitCommit(m.ctx)
	return err
}

// OffImages is the state of a guest's images at one moment while it is off.
type OffImages struct {
	disks []image.Disk
	note  imagesNote
}

// ObserveOff returns the present state of the images.
func ObserveOff(disks []image.Disk) OffImages {
	note := imagesNote{Images: imagesOf(disks), Certain: true}
	note.Ctimes = note.ctimes()
	return OffImages{disks, note}
}

// WithSettings adds the present state of the guest's definition and of its firmware's files.
func (o OffImages) WithSettings(info virt.Info) OffImages {
	o.note.Settings = settingsOf(info.XML, info.Domain)
	return o
}

// Known returns the commit that the images are certain to equal, if there is one.
func (o OffImages) Known(n *node.Node, uuid string) []wire.Moment {
	last, _, _ := imagesRecord(n, uuid).Load() // Without the note, checksums are compared.
	untouched := last.Ctimes == nil || slices.Equal(last.Ctimes, o.note.Ctimes)
	if !last.tracksAll() || !untouched || !slices.Equal(last.Images, o.note.Images) {
		return nil
	}
	return []wire.Moment{{Session: last.Session, Epoch: 1}}
}

var errImagesChanged = errors.New("its images were changed during the copy")

// Check returns an error if the images have changed since, or if a program has one of them open for writing.
func (o OffImages) Check(ctx context.Context) error {
	if err := image.CheckNoWriter(ctx, o.disks); err != nil {
		return err
	}
	now := ObserveOff(o.disks).note
	differs := func(i imageStat) bool { return i != imageAt(i.Target, i.Path) } // A deleted file must not be sent as empty.
	if !slices.Equal(now.Images, o.note.Images) || !slices.Equal(now.Ctimes, o.note.Ctimes) ||
		slices.ContainsFunc(o.note.Settings.Firmware, differs) {
		return errImagesChanged
	}
	return nil
}

// Record notes that the images equal the commit of a session.
func (o OffImages) Record(n *node.Node, uuid, session string) error {
	o.note.Session = session
	if err := o.note.save(n, uuid); err != nil {
		return fmt.Errorf("record the state of the images: %w", err)
	}
	return nil
}
