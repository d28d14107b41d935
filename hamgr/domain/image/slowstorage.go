package image

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
)

// storagePatience is how long storage may take to answer. It exceeds storageid.Patience, because a copy keeps its
// destination busy, and hours of work should not be lost to one slow answer.
const storagePatience = 20 * time.Second

// patiently repeats a call of package storageid while the storage does not respond.
func patiently[T any](ctx context.Context, call func() (T, error)) (result T, err error) {
	wait.Within(ctx, storagePatience, storageid.Patience/4, func() bool {
		result, err = call()
		return !errors.Is(err, storageid.ErrStalled)
	})
	return result, err
}

// readStorage runs f, which only reads path, and gives up if the storage stalls.
func readStorage[T any](ctx context.Context, path string, f func() (T, error)) (T, error) {
	return patiently(ctx, func() (T, error) { return storageid.Call(ctx, path, f) })
}

// changeStorage runs f once, and gives up if the storage of path stalls. f may then still take effect.
func changeStorage(ctx context.Context, path string, f func() error) error {
	_, err := storageid.Once(ctx, storagePatience, path, func() (any, error) { return nil, f() })
	return err
}

// statImage is os.Stat for an image whose storage may not respond, or may deny access to root.
func statImage(ctx context.Context, path string) (fs.FileInfo, error) {
	return storageid.Call(ctx, path, func() (info fs.FileInfo, err error) {
		err = asuser.OrOwner(path, func() (err error) {
			info, err = os.Stat(path)
			return err
		})
		return info, err
	})
}
