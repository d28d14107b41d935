package volume

import (
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"
)

// FailIO makes the device return EIO for all file data until Heal. A write still succeeds into the page cache, and is
// lost at write-back. Reads fail unless they are served from the page cache.
func (v *Volume) FailIO() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.device.resize(v.metadata)
}

// FillPool makes the device behave like a thin volume whose pool is full, until Heal. The file system still reports
// free space, and write and fallocate succeed, but write-back fails for every block that was never written before.
func (v *Volume) FillPool() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	var err error
	for range 100 { // concurrent write-back can use more space between the two calls
		var stat unix.Statfs_t
		if err = unix.Fstatfs(int(v.pool.Fd()), &stat); err != nil {
			break
		}
		used := int64(stat.Blocks-stat.Bfree) * stat.Bsize
		if err = reconfigure(v.pool, "size", strconv.FormatInt(used, 10)); !errors.Is(err, unix.EINVAL) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("fill the pool of the volume: %w", err)
	}
	return nil
}

// Heal ends FailIO and FillPool. Data that was lost in the meantime stays lost.
func (v *Volume) Heal() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return errors.Join(v.device.resize(v.size), reconfigure(v.pool, "size", v.poolSize()))
}
