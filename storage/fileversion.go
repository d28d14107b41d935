package storage

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// FileVersion identifies the content of a regular file without reading it. Tools such as rsync restore the modification
// time of a file that they have changed, but they cannot restore its ctime.
type FileVersion struct {
	Path     string `json:"path"`
	Inode    uint64 `json:"inode"`
	Size     int64  `json:"size"`
	Modified int64  `json:"mtime_ns"`
	Changed  int64  `json:"ctime_ns"`
}

// VersionsOf returns the current versions of files. It fails for a file whose writes may leave no trace: a block
// device, or a file on a file system that keeps times in whole seconds.
func VersionsOf(paths []string) ([]FileVersion, error) {
	var versions []FileVersion
	for _, path := range paths {
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return nil, fmt.Errorf("stat %s: %w", path, err)
		}
		if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Ctim.Nsec == 0 {
			return nil, fmt.Errorf("changes to %s cannot be detected", path)
		}
		versions = append(versions, FileVersion{path, st.Ino, st.Size, st.Mtim.Nano(), st.Ctim.Nano()})
	}
	return versions, nil
}

// SameWrites is like ==, but ignores the ctime, which libvirt changes when it restores the owner of an image.
func (v FileVersion) SameWrites(other FileVersion) bool {
	other.Changed = v.Changed
	return v == other
}

// CheckVersions returns an error unless all files still have these versions.
func CheckVersions(versions []FileVersion) error {
	for _, v := range versions {
		now, err := VersionsOf([]string{v.Path})
		if err != nil {
			return err
		}
		if now[0] != v {
			return fmt.Errorf("%s has changed", v.Path)
		}
	}
	return nil
}
