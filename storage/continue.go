package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage/wire"
)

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
		truncate := func(path string) error { return os.Truncate(path, int64(disk.Size)) }
		if err := safepath.With(DataOf(d.Path(i)), truncate); err != nil {
			return err
		}
	}
	return d.open(Info{}, &Resume{Dir: dir})
}
