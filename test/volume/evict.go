package volume

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Evict drops the clean pages of a file from the page cache, as memory pressure would. The next read then shows what
// the device really holds.
func Evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return fmt.Errorf("evict %s: %w", path, err)
	}
	return nil
}
