package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safetext"
)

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
	if err := durable.Replace(b.path(damagedFile), []byte(result.Error()+"\n")); err != nil {
		return fmt.Errorf("%w (the backup could not be marked as damaged: %w)", result, err)
	}
	return result
}

// knownDamage checks the damage marker, and that every file exists and has the right size.
func (b Backup) knownDamage() error {
	reason, err := readSmall(b.path(damagedFile))
	if err == nil {
		return damage(fmt.Errorf("%s is marked as damaged: %s", b.Name(), safetext.Line(string(reason), maxReason)))
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return damage(err)
	}
	for _, name := range b.requiredFiles() {
		st, err := os.Lstat(b.path(name))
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
	for _, f := range b.Files {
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
	i := slices.IndexFunc(b.Files, func(f File) bool { return f.Name == name })
	if i < 0 {
		return File{}, false
	}
	return b.Files[i], true
}
