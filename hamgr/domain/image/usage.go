package image

import (
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage"
)

// statBlockSize is the unit of st_blocks in stat(2), in bytes.
const statBlockSize = 512

// Usage returns how many bytes the files that hamgr has created below dir occupy, including their data in pools. It
// skips what it cannot read.
func Usage(dir string) uint64 { return UsageOn(0, dir) }

// UsageOn is like Usage, but counts only one file system, unless that is 0.
func UsageOn(on storage.FileSystem, dir string) (bytes uint64) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return nil
		}
		for _, file := range storage.Made(path) {
			var st unix.Stat_t
			if unix.Lstat(storage.DataOf(file), &st) == nil && (on == 0 || storage.FileSystemOf(file) == on) {
				bytes += uint64(st.Blocks) * statBlockSize
			}
		}
		return nil
	})
	return bytes
}
