package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

// Until its pivot, a merge leaves the disk intact as the overlay on top of the image. Once the guest has written to the
// image, the disk is the image alone, and the overlay would corrupt it. The guest is paused in between, and both are
// flushed and equal. Each merge into a guest's own image keeps a note, from which any process can tell which applies.

// mergeStage is the extension of a note's file. It changes by a rename, which needs no space, and which cannot bring a
// note back if it completes late.
type mergeStage string

const (
	stageStarted  mergeStage = ".started"  // the guest needs the overlay
	stagePivoting mergeStage = ".pivoting" // libvirt knows whether it still does
	stageSwitched mergeStage = ".switched" // it may have written to the image
)

const (
	mergeNotesDir = "merges"
	// switchPatience is how long a paused guest waits for each record of its pivot.
	switchPatience = 400 * time.Millisecond
	// settleLimit is the time for the steps that follow a merge.
	settleLimit = 2 * cancelLimit
)

// mergeNote describes the merge of one disk.
type mergeNote struct {
	Guest   string `json:"guest"`
	UUID    string `json:"uuid"`
	Target  string `json:"target"`
	Overlay string `json:"overlay"`
	Base    string `json:"base"`   // as the QEMU that merges knows it
	Format  string `json:"format"` // of Base

	stage mergeStage
}

func (n *mergeNote) file(h *virt.Host, stage mergeStage) string {
	return filepath.Join(h.Images.Own, mergeNotesDir, n.UUID+"."+n.Target+string(stage))
}

func (n *mergeNote) create(h *virt.Host) error {
	n.stage = stageStarted
	return durable.Record[mergeNote](n.file(h, n.stage)).Store(*n)
}

func (n *mergeNote) advance(ctx context.Context, h *virt.Host, patience time.Duration, next mergeStage) error {
	if n.stage == next {
		return nil
	}
	from, to := n.file(h, n.stage), n.file(h, next)
	_, err := storageid.Once(ctx, patience, "record "+to, func() (any, error) {
		if err := os.Rename(from, to); err != nil {
			return nil, err
		}
		return nil, durable.SyncDir(filepath.Dir(to))
	})
	if err == nil {
		n.stage = next
	}
	return err
}

// mergeNotes returns the notes of a guest, or those of all guests if uuid is empty.
func mergeNotes(h *virt.Host, uuid string) (notes []mergeNote, err error) {
	dir := filepath.Join(h.Images.Own, mergeNotesDir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		stage := mergeStage(filepath.Ext(e.Name()))
		isNote := stage == stageStarted || stage == stagePivoting || stage == stageSwitched
		if _, temporary := durable.Replaces(e.Name()); temporary || !isNote || !strings.HasPrefix(e.Name(), uuid) {
			continue
		}
		n, found, unread := durable.Record[mergeNote](filepath.Join(dir, e.Name())).Load()
		if err = errors.Join(err, unread); found && unread == nil {
			n.stage = stage
			notes = append(notes, n)
		}
	}
	return notes, err
}

// mergeLocks has a *semaphore.Weighted for each UUID. Its holder owns the guest's notes and merges.
var mergeLocks sync.Map

func mergeLock(uuid string) *semaphore.Weighted {
	lock, _ := mergeLocks.LoadOrStore(uuid, semaphore.NewWeighted(1))
	return lock.(*semaphore.Weighted)
}

func lockMerges(ctx context.Context, uuid string) (unlock func(), err error) {
	lock := mergeLock(uuid)
	if err := lock.Acquire(ctx, 1); err != nil {
		return nil, fmt.Errorf("wait for the merge of the guest's overlays: %w", err)
	}
	return func() { lock.Release(1) }, nil
}

// SettleMerges completes or abandons each merge into a guest's own image that was interrupted.
func SettleMerges(ctx context.Context, h *virt.Host) error {
	notes, err := mergeNotes(h, "")
	for _, n := range notes {
		if lock := mergeLock(n.UUID); lock.TryAcquire(1) {
			err = errors.Join(err, settleAfter(ctx, h, n.UUID))
			lock.Release(1)
		}
	}
	return err
}

// SettleBeforeStart is SettleMerges for one guest that is off, and also repairs the images below its overlays. After an
// error, its definition may name a corrupt disk.
func SettleBeforeStart(ctx context.Context, h *virt.Host, name, uuid string) error {
	unlock, err := lockMerges(ctx, uuid)
	if err != nil {
		return err
	}
	defer unlock()
	alone := destroyStandIn(ctx, h, virt.StandInName(uuid)) == nil // One that was left behind may still be merging.
	if err := settleNotes(ctx, h, uuid); err != nil {
		return err
	}

	i, err := h.Inspect(ctx, name)
	if err != nil || !i.IsOff() || i.UUID != uuid || !alone { // The start reports an error.
		return nil
	}
	images, _ := OwnImages(h, uuid) // An image that stays marked is only checked less strictly.
	for target, own := range images {
		if own.Merging {
			_ = EndMerge(ctx, h, uuid, target)
		}
	}
	switch err := repairBases(ctx, h, i); {
	case errors.Is(err, ErrRepairing):
		return err
	case err != nil: // The guest can run on top of a dirty image.
		h.Log.Warn("could not repair the image below an overlay", "domain", name, "err", err)
	}
	return nil
}

// recordPivots advances the notes of the pivots that an earlier daemon has requested. It precedes the end of their pauses.
func recordPivots(ctx context.Context, h *virt.Host) {
	ctx, cancel := context.WithTimeout(ctx, releaseOnExit) // Stalled storage must not keep a guest paused.
	defer cancel()
	// SettleMerges reports errors, and tries again.
	notes, _ := storageid.Once(ctx, releaseOnExit, "list the merges", func() ([]mergeNote, error) { return mergeNotes(h, "") })
	for _, n := range notes {
		if lock := mergeLock(n.UUID); n.stage == stagePivoting && lock.TryAcquire(1) {
			_, _ = n.observe(ctx, h)
			lock.Release(1)
		}
	}
}

// settleAfter is settleNotes with a time limit, which is short if ctx has ended.
func settleAfter(ctx context.Context, h *virt.Host, uuid string) error {
	limit := settleLimit
	if ctx.Err() != nil {
		ctx, limit = context.WithoutCancel(ctx), releaseOnExit
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return settleNotes(ctx, h, uuid)
}

func settleNotes(ctx context.Context, h *virt.Host, uuid string) error {
	notes, err := mergeNotes(h, uuid)
	for _, n := range notes {
		if failure := n.settle(ctx, h); failure != nil {
			err = errors.Join(err, fmt.Errorf("end the merge of disk %s of %s: %w", n.Target, n.Guest, failure))
		}
	}
	return err
}

// observe returns the state of the disk, which is zero if the guest is not on this host. It advances the note if the
// pivot has happened.
func (n *mergeNote) observe(ctx context.Context, h *virt.Host) (diskState, error) {
	now, err := diskStateOf(ctx, h, n.Guest, n.Target)
	if err != nil || now.domain == nil || now.domain.UUID != n.UUID || virt.IsStandby(now.domain) {
		return diskState{}, err
	}
	if n.stage == stagePivoting && now.source == n.Base {
		err = n.advance(ctx, h, storageid.WorkPatience, stageSwitched)
	}
	return now, err
}

// settle ends the merge, and removes the note. It can be repeated after an error or a crash at any step.
func (n *mergeNote) settle(ctx context.Context, h *virt.Host) error {
	now, err := n.observe(ctx, h)
	if err == nil && n.stage != stageSwitched && now.copyTo == n.Base {
		if err := cancelMerge(ctx, h, n.Guest, n.Target); err != nil {
			return err
		}
		now, err = n.observe(ctx, h) // The job may have been completing.
	}
	if err == nil && n.stage == stageSwitched {
		err = n.complete(ctx, h, now)
	}
	if err != nil {
		return err
	}
	if err := durable.Record[mergeNote](n.file(h, n.stage)).Remove(); err != nil {
		return err
	}
	takeBackNames(ctx, h, n.UUID)
	return nil
}

func cancelMerge(ctx context.Context, h *virt.Host, name, target string) error {
	job := mergeJob(target)
	scan, err := job.scanOf(ctx, h, name)
	if err != nil {
		return err
	}
	_ = scan.Release(ctx) // This fails if the job has ended already.
	return job.cancel(ctx, disksOf(ctx, h, name, job.operation), scan.Cancel)
}

// complete makes the image the guest's disk under its own name, and deletes the overlay.
func (n *mergeNote) complete(ctx context.Context, h *virt.Host, now diskState) error {
	if now.source == n.Overlay && now.domain.ID != nil { // Only an active domain has an ID.
		return fmt.Errorf("the guest was started from %s, which is outdated; stop it, and start it with hamgr", n.Overlay)
	}
	images, err := OwnImages(h, n.UUID)
	if err != nil {
		return err
	}

	// An image that was set aside again belongs to a guest that has left since.
	if own, found := images[n.Target]; found && (own.Merging || !own.IsAside) {
		running := now.source == n.Base && now.domain.ID != nil
		if own, err = GiveBack(ctx, h, n.UUID, n.Target, running && n.Base == own.Aside); err != nil {
			return err
		}
		name := own.nameInUse()
		if running {
			name = n.Base
		}
		if err := n.redefine(ctx, h, own, name); err != nil {
			return err
		}
	}
	return removeMerged(n.Overlay)
}

// redefine puts the image in the place of the overlay, in the guest's definition and in the record of its newest images.
// name is one of the image's, and must be the one that a running guest has.
func (n *mergeNote) redefine(ctx context.Context, h *virt.Host, own Own, name string) error {
	text, t, err := h.ReadDefinition(ctx, n.Guest)
	if errors.Is(err, virt.ErrNoDomain) {
		return nil
	}
	if err != nil {
		return err
	}
	replaced := func(path string) bool { return path == n.Overlay || path == n.Base || own.Is(path) }
	for _, disk := range t.Devices("disk") {
		source := disk.SelectElement("source")
		if source == nil || !replaced(nameOf(source)) || virt.TargetDev(disk) != n.Target {
			continue
		}
		own.attach(ctx, disk, name, n.Format)
		if err := h.Redefine(ctx, n.Guest, text, t.String()); err != nil {
			return err
		}
	}
	if err := virt.FlushDefinitions(); err != nil {
		return err
	}
	image := Image{Path: name, Format: n.Format}
	if !filepath.IsAbs(name) { // The record has the paths of volumes.
		image.Path = own.Path
	}
	return changeRecord(ctx, h, n.Guest, func(r *diskRecord) { r.replace(n.Target, image, replaced, n.Base) })
}

// replace makes an image a disk's newest, if isReplaced accepts the path of the present one. aliases are its other names.
func (r *diskRecord) replace(target string, image Image, isReplaced func(path string) bool, aliases ...string) {
	if present, found := r.Disks[target]; found && isReplaced(present.Path) {
		r.Disks[target] = image
	}
	isImage := func(path string) bool { return path == image.Path || slices.Contains(aliases, path) }
	r.Older, r.Undecided = slices.DeleteFunc(r.Older, isImage), slices.DeleteFunc(r.Undecided, isImage)
}

// syncDefinitions makes the definition that libvirt has written at a pivot durable, while the guest is still paused.
func syncDefinitions(ctx context.Context) {
	_, _ = storageid.Once(context.WithoutCancel(ctx), switchPatience, "flush "+virt.DefinitionDir, func() (any, error) {
		return nil, virt.FlushDefinitions() // The guest must be resumed in any case.
	})
}

// removeMerged deletes an overlay, and the rest of its copy once that has no disk.
func removeMerged(overlay string) error {
	if err := storage.RemoveImage(overlay); err != nil {
		return err
	}
	dir := filepath.Dir(overlay)
	if files, err := storage.Files(dir); err == nil && !slices.ContainsFunc(files, IsDiskFile) {
		_, _ = storage.Remove(dir)       // hamgr disks lists whatever remains.
		_ = os.Remove(filepath.Dir(dir)) // This succeeds only if the guest has no other copy.
	}
	return nil
}
