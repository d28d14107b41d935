package archive

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"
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
