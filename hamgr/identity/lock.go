//go:build unix

package identity

import (
	"os"

	"golang.org/x/sys/unix"
)

// lock waits for an exclusive lock on f. Closing the file releases it.
func lock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }
