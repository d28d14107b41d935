package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// maxReason limits the text in a damage marker.
const maxReason = 1000

// record stores the result of a check, so that no later backup builds on a damaged one. It returns the result.
func (b Backup) record(result error) error {
	if !errors.Is(result, ErrDamaged) {
		return result
	}
	return asuser.ForDirectory(b.Dir).Do(func() error {
		if err := replaceFile(b.path(damagedFile), []byte(result.Error()+"\n")); err != nil && !b.markEmpty() {
			return fmt.Errorf("%w (%s could not be marked as damaged: %w)", result, b.Name(), err)
		}
		return result
	})
}

// markEmpty creates a marker without a reason. That usually works on a full file system, which is about to be pruned.
func (b Backup) markEmpty() (marked bool) {
	f, err := safepath.OpenFile(b.path(damagedFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	return err == nil && errors.Join(f.Close(), durable.SyncDir(b.Dir)) == nil
}

// blockError is an error that prevents the reading of a block of a disk.
type blockError struct {
	error
	disk  Disk
	block uint64
}

func (e blockError) Unwrap() error { return e.error }

// record stores the result of a check of the newest backup. Damage may be inherited, so it also marks the oldest
// backup in which the same block is bad. Otherwise Prune would count that one and its other descendants as good.
func (c *Chain) record(result error) error {
	if bad, ok := errors.AsType[blockError](result); ok && errors.Is(result, ErrDamaged) {
		for i := len(c.all) - 1; i > 0; i-- {
			ancestor := &Chain{Backup: c.all[i], all: c.all[i:], broken: c.broken}
			if errors.Is(ancestor.checkBlock(bad.disk, bad.block), ErrDamaged) {
				result = ancestor.Backup.record(result)
				break
			}
		}
	}
	return c.Backup.record(result)
}

// checkBlock compares one block with the backup's own checksum, if the backup contains that disk.
func (c *Chain) checkBlock(d Disk, block uint64) error {
	if !c.has(d) {
		return nil
	}
	r, err := c.openDisk(d)
	if err != nil {
		return err
	}
	defer r.close()
	only := scan{read: func(other uint64, _ bool) bool { return other == block }}
	return r.scanTable(context.Background(), only, block-block%qcow2.TableEntries)
}

// knownDamage checks the damage marker, and that every file exists and has the right size.
func (b Backup) knownDamage() error {
	reason, err := readSmall(b.path(damagedFile))
	if err == nil {
		text := cmp.Or(safetext.Line(string(reason), maxReason), "the reason could not be stored")
		return damage(fmt.Errorf("%s is marked as damaged: %s", b.Name(), text))
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return damage(err)
	}
	for _, name := range b.requiredFiles() {
		st, err := lstat(b.path(name))
		if err != nil {
			return damage(err)
		}
		if f, listed := b.file(name); listed && f.Size != st.Size() {
			return damage(fmt.Errorf("%s has %d bytes instead of %d", b.path(name), st.Size(), f.Size))
		}
	}
	return nil
}

// Problem returns what is known to be wrong with the chain without reading its data: a missing or truncated file, or
// damage that an earlier verification found.
func (c *Chain) Problem() error {
	for _, b := range c.all {
		if err := b.knownDamage(); err != nil {
			return err
		}
	}
	return c.broken
}
