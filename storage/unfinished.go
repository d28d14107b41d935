package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

// A replica that is Inconsistent is unfinished, whether it is a seed, an initial copy or a resync in place. If the
// primary has no bitmap for it, it is continued by a checksum resync in place. Every block is compared with the
// primary's, so it does not matter what the interruption has left, even if it was a power cut.

// minRoomToKeep is the free space below which an unfinished copy is removed. It has probably filled the file system.
const minRoomToKeep = 16 << 20

// KeepUnfinished makes Close keep the files of an interrupted initial copy for ContinueDisks, unless the copy has
// failed or has filled its file system. It does nothing for overlays, which cannot be compared.
func (d *Disks) KeepUnfinished() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keepUnfinished = !hasOverlay(d.disks)
}

func hasOverlay(disks []wire.Disk) bool {
	return slices.ContainsFunc(disks, func(disk wire.Disk) bool { return disk.Backing != nil })
}

func (d *Disks) worthContinuing() bool {
	return d.keepUnfinished && d.hasData && d.broken == nil && !slices.ContainsFunc(d.files, func(f *diskFile) bool {
		v, err := f.capacity()
		return err == nil && v.room() < minRoomToKeep
	})
}

// ContinueDisks moves the unfinished copy in old to dir, and opens it for a checksum resync in a new session. Disks may
// have grown or have been detached since. After any other change, ContinueDisks fails and leaves the copy where it is.
func ContinueDisks(old, dir, session string, disks []wire.Disk) (*Disks, error) {
	d := newDisks(old, session, disks)
	if err := d.continueIn(dir); err != nil {
		d.closeFiles()
		return nil, fmt.Errorf("storage: continue the copy in %s: %w", old, err)
	}
	d.hasData, d.keepUnfinished = true, true
	d.compare = newComparison(disks)
	d.compare.continued = true
	return d, nil
}

func (d *Disks) continueIn(dir string) error {
	info := Inspect(d.dir)
	if info.State != Inconsistent {
		return info.withCause(errors.New("it is not an unfinished replica"))
	}

	keep := []string{filepath.Join(d.dir, replicaMark)}
	for i := range d.disks {
		if err := d.checkReusable(i, info.Files, true); err != nil {
			return err
		}
		keep = append(keep, d.Path(i))
	}

	if err := removeFiles(d.dir, info.Files, keep...); err != nil {
		return fmt.Errorf("remove its outdated files: %w", err)
	}
	for i, disk := range d.disks {
		if err := os.Truncate(d.Path(i), int64(disk.Size)); err != nil {
			return err
		}
	}
	return d.open(Info{}, &Resume{Dir: dir})
}
