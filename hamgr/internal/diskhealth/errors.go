package diskhealth

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// ErrFailed matches the errors of Monitor.Failed.
var ErrFailed = errors.New("the storage has failed")

// failure is an ErrFailed that describes itself.
type failure string

func (f failure) Error() string { return string(f) }
func (f failure) Unwrap() error { return ErrFailed }

// IsDeviceError reports whether err shows that a disk or its file system is broken, rather than full or misused.
func IsDeviceError(err error) bool {
	return isAny(err, unix.EIO, unix.EROFS, unix.EUCLEAN, unix.EBADMSG, unix.EREMOTEIO, unix.ENOMEDIUM)
}

// breaksProbe reports whether the error of a probe shows a failure. It includes errors that sockets also return.
func breaksProbe(err error) bool {
	return IsDeviceError(err) || isAny(err, ErrFailed, unix.ENXIO, unix.ENODEV, unix.ENODATA, unix.EILSEQ, unix.ENOLINK,
		unix.ESTALE, unix.ENOTCONN, unix.EHOSTDOWN, unix.ETIMEDOUT)
}

func isFull(err error) bool { return isAny(err, unix.ENOSPC, unix.EDQUOT) }

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// causeOf returns the part of an error's text that does not change from one request to the next.
func causeOf(err error) string {
	switch errno, ok := errors.AsType[unix.Errno](err); {
	case !ok:
		return err.Error()
	case errno == unix.EROFS:
		return "the file system has become read-only, as it does after I/O errors"
	default:
		return errno.Error()
	}
}

// pathIn returns the file that an error names, or else fallback.
func pathIn(err error, fallback string) string {
	if named, ok := errors.AsType[*fs.PathError](err); ok && filepath.IsAbs(named.Path) {
		return named.Path
	}
	return fallback
}
