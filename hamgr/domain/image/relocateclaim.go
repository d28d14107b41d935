package image

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
)

// imageStore is a place for the new images of moves.
type imageStore interface {
	// create fails if the image exists.
	create(ctx context.Context, m apiv1.MovedDisk, guest *libvirtxml.Domain) (newImage, error)
	resolve(ctx context.Context, id storageid.ID) storageid.Answer
	remove(ctx context.Context, id storageid.ID) error
}

// newImage is the destination of a block copy.
type newImage struct {
	source    *libvirtxml.DomainDiskSource
	id        storageid.ID // zero if libvirt has to create the image
	formatted bool         // libvirt must use the image as it is
}

// claim says that hamgr has created an image for a move, and that the guest has not been switched to it. It is stored
// until just before that switch, so that a later daemon can delete the image of a move that has failed.
type claim struct {
	Guest  string       `json:"guest"`
	Run    string       `json:"run"` // the virt.Run that copies
	Target string       `json:"target"`
	From   string       `json:"from"` // the SourceID of the disk's image in that run
	To     string       `json:"to"`
	Pool   string       `json:"pool,omitempty"` // only for a volume
	ID     storageid.ID `json:"id,omitzero"`    // zero unless hamgr has created To
	Off    bool         `json:"off,omitempty"`  // Run is that of a stand-in, whose jobs cannot switch the guest
}

func claimDir(h *virt.Host) string { return filepath.Join(h.Images.Own, "moves") }

func (c claim) record(h *virt.Host) durable.Record[claim] {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", c.Guest, c.Target, c.To))
	return durable.Record[claim](filepath.Join(claimDir(h), fmt.Sprintf("%x", key)))
}

func (c claim) store(h *virt.Host) imageStore {
	if c.Pool != "" {
		return volumeStore{h, c.Pool}
	}
	return fileStore{h}
}

// errStillCopying means that the job of a failed move could not be stopped.
var errStillCopying = errors.New("the copy is still running; repeat the command to complete it, " +
	"or stop it with virsh blockjob --abort")

// abandon deletes the image of a move that has failed, and withdraws the claim. While the answer may still change, it
// keeps both. watched means that the caller has followed the job to its end, and has not attempted the switch.
func (c claim) abandon(ctx context.Context, h *virt.Host, now diskState, watched bool) error {
	if SameImage(now.copyTo, c.To) {
		return errStillCopying
	}
	if c.ID == (storageid.ID{}) {
		return errors.Join(c.leftBehind(), c.record(h).Remove())
	}

	used, err := InUse(ctx, h, []string{c.To}, "")
	if err != nil {
		return fmt.Errorf("find out whether %s is in use: %w", c.To, err)
	}
	if used {
		return c.record(h).Remove()
	}

	switch answer := c.store(h).resolve(ctx, c.ID); {
	case answer.State == storageid.Unreachable:
		return fmt.Errorf("%s will be deleted later: %w", c.To, answer.Err)
	case answer.State != storageid.Present:
		return c.record(h).Remove()
	case !watched && !c.provesUnused(now):
		return errors.Join(c.leftBehind(), c.record(h).Remove())
	}

	if err := c.store(h).remove(ctx, c.ID); err != nil {
		return fmt.Errorf("delete %s: %w", c.To, err)
	}
	return c.record(h).Remove()
}

// provesUnused reports whether the claim alone shows that the image is hamgr's, and that the guest never ran from it.
// After a restart of the guest it does not, because a user may have completed the job with virsh.
func (c claim) provesUnused(now diskState) bool {
	return c.ID.Distinct() && (c.Off || c.Run != "" && now.run == c.Run) && SameImage(now.source, c.From)
}

func (c claim) leftBehind() error {
	return fmt.Errorf("%s may be left over from the move of disk %s of %s; delete it if no guest needs it",
		c.To, c.Target, c.Guest)
}

// RemoveAbandoned deletes the new images of moves that have failed without doing so. It skips the guests for which
// isMoving returns true, and copies that are still running.
func RemoveAbandoned(ctx context.Context, h *virt.Host, isMoving func(guest string) bool) error {
	return removeAbandoned(ctx, h, isMoving, func(c claim) guestDisk {
		return newLibvirtDisk(h, c.Guest, c.Target, nil)
	})
}

func removeAbandoned(
	ctx context.Context, h *virt.Host, isMoving func(string) bool, diskOf func(claim) guestDisk,
) error {
	entries, err := os.ReadDir(claimDir(h))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	failures := []error{err}
	for _, entry := range entries {
		if _, temporary := durable.Replaces(entry.Name()); temporary {
			continue
		}
		c, found, err := durable.Record[claim](filepath.Join(claimDir(h), entry.Name())).Load()
		if err != nil || !found || isMoving(c.Guest) {
			failures = append(failures, err)
			continue
		}

		disk := diskOf(c)
		now, err := disk.state(ctx)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		disk.cleanUp(ctx)
		if err := c.abandon(ctx, h, now, false); !errors.Is(err, errStillCopying) {
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}
