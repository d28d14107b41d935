package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// Verifier checks backups by reading all of their data. If it is given the backups oldest first, it reads the data
// that several backups share only once.
type Verifier struct {
	Progress Progress // reports on one backup at a time

	good map[string]bool // the directories of the backups that have passed
}

// Verify checks everything that a restore of b needs, and every file that its manifest lists. It marks a damaged
// backup, and removes the mark from a backup that passes. The error is ErrDamaged if the backup is damaged.
func (v *Verifier) Verify(ctx context.Context, b Backup) error {
	c, err := b.OpenChain(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	parentIsGood := len(c.all) > 1 && v.good[c.all[1].Dir]
	read := func(_ uint64, inherited bool) bool { return !inherited || !parentIsGood }
	err = c.check(ctx, scan{read: read, trustParent: parentIsGood}, v.Progress)
	if err == nil {
		_, _, err = b.Guest(true)
	}
	if err != nil {
		return c.record(err)
	}
	if v.good == nil {
		v.good = map[string]bool{}
	}
	v.good[b.Dir] = true
	if !exists(b.path(damagedFile)) {
		return nil
	}
	if err := removeFile(b.path(damagedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the backup is intact, but its damage marker could not be removed: %w", err)
	}
	return nil
}

const (
	// scrubBytes is how much data Scrub reads at least, if the chain contains that much.
	scrubBytes = 256 << 20
	// scrubRounds is the largest number of incremental backups that it takes to read the whole chain.
	scrubRounds = 7
	// scrubStripe is the number of consecutive blocks that belong to the same round.
	scrubStripe = 256
)

// Scrub checks a chain before an incremental backup builds on it. It checks all metadata, and reads either all data
// or a different part each time the chain grows. A damaged chain is marked.
func (c *Chain) Scrub(ctx context.Context, all bool, report Progress) error {
	var stored uint64
	for _, b := range c.all {
		stored += b.Stored()
	}
	rounds := min(stored/scrubBytes+1, scrubRounds)
	round := uint64(len(c.all)) % rounds
	read := func(block uint64, _ bool) bool { return all || block/scrubStripe%rounds == round }
	return c.record(c.check(ctx, scan{read: read}, report))
}

// check compares the files of the newest backup with its manifest, and scans its disks.
func (c *Chain) check(ctx context.Context, s scan, report Progress) error {
	for _, want := range c.listed() {
		if err := c.checkFile(want); err != nil {
			return err
		}
	}
	s.progress = &progress{report: report, total: c.Size()}
	for _, d := range c.Disks {
		if err := c.checkDisk(ctx, d, s); err != nil {
			return err
		}
	}
	return nil
}

func (b Backup) mismatch(name string) error {
	return damage(fmt.Errorf("%s is damaged: it does not match its checksum in the manifest", b.path(name)))
}

func (c *Chain) checkDisk(ctx context.Context, d Disk, s scan) error {
	if c.External {
		list, err := c.openSums(d)
		list.close()
		return err
	}
	r, err := c.openDisk(d)
	if err != nil {
		return err
	}
	defer r.close()
	if len(r.layers) > 1 && s.trustParent {
		if s.parent, err = c.all[1].openSums(d); err != nil {
			return err
		}
		defer s.parent.close()
	}
	return r.scan(ctx, s)
}

// CheckSums compares the checksum files of the backup with its manifest. An export needs nothing else of its parent.
func (b Backup) CheckSums() error {
	for _, d := range b.Disks {
		list, err := b.openSums(d)
		if err != nil {
			return err
		}
		list.close()
		if f, listed := b.file(d.sumsName()); listed {
			if err := b.checkFile(f); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b Backup) checkFile(want File) error {
	got, err := describeFile(b.path(want.Name), slices.Contains(b.Sums, want))
	if err == nil && got != want {
		return b.mismatch(want.Name)
	}
	return damage(err)
}

// ErrDamaged matches the errors that show a backup to be damaged. Other errors, such as a denied permission, say
// nothing about the backup.
var ErrDamaged = errors.New("the backup is damaged")

type damageError struct{ error }

func (e damageError) Unwrap() error        { return e.error }
func (e damageError) Is(target error) bool { return target == ErrDamaged }

// lossErrors are the system errors which mean that a file is lost or unreadable.
var lossErrors = []unix.Errno{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.EIO, unix.EUCLEAN, unix.EBADMSG}

// damage classifies an error that occurred while a backup was read.
func damage(err error) error {
	if errno, ok := errors.AsType[unix.Errno](err); err == nil || ok && !slices.Contains(lossErrors, errno) {
		return err
	}
	return damageError{err}
}

// maxReason limits the text in a damage marker.
const maxReason = 1000

// record stores the result of a check, so that no later backup builds on a damaged one. It returns the result.
func (b Backup) record(result error) error {
	if !errors.Is(result, ErrDamaged) {
		return result
	}
	return asuser.ForDirectory(b.Dir).Do(func() error {
		if err := durable.Replace(b.path(damagedFile), []byte(result.Error()+"\n")); err != nil && !b.markEmpty() {
			return fmt.Errorf("%w (%s could not be marked as damaged: %w)", result, b.Name(), err)
		}
		return result
	})
}

// markEmpty creates a marker without a reason. That usually works on a full file system, which is about to be pruned.
func (b Backup) markEmpty() (marked bool) {
	f, err := os.OpenFile(b.path(damagedFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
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

// requiredFiles returns the names of the files that the backup must contain, apart from the manifest.
func (b Backup) requiredFiles() (names []string) {
	for _, f := range b.listed() {
		names = append(names, f.Name)
	}
	if !b.Legacy() {
		return names
	}
	for _, d := range b.Disks {
		names = append(names, d.sumsName())
		if !b.External {
			names = append(names, d.imageName())
		}
	}
	return append(names, originalFile)
}

func (b Backup) file(name string) (File, bool) {
	files := b.listed()
	i := slices.IndexFunc(files, func(f File) bool { return f.Name == name })
	if i < 0 {
		return File{}, false
	}
	return files[i], true
}
