package inject

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Call is a system call on a file or a directory.
type Call struct {
	Name string // see fileCalls
	Path string // relative to the directory that is watched; for a rename, the new name
}

func (c Call) String() string { return c.Name + " " + c.Path }

// fileCalls has a name for each call that is intercepted, and the index of the argument with its path. The first
// argument is a descriptor if that index is 0. The list lacks read and write, because Go's runtime calls them at
// moments when it cannot run the goroutine that would answer.
var fileCalls = map[int32]struct {
	name string
	path int
}{
	unix.SYS_OPENAT: {"open", 1}, unix.SYS_NEWFSTATAT: {"stat", 1}, unix.SYS_FSTAT: {"stat", 0},
	unix.SYS_FSTATFS: {"statfs", 0}, unix.SYS_GETDENTS64: {"list", 0},
	unix.SYS_PREAD64: {"read", 0}, unix.SYS_PWRITE64: {"write", 0},
	unix.SYS_FALLOCATE: {"allocate", 0}, unix.SYS_FTRUNCATE: {"truncate", 0},
	unix.SYS_FSYNC: {"flush", 0}, unix.SYS_FDATASYNC: {"flush", 0}, unix.SYS_SYNC_FILE_RANGE: {"poll", 0},
	unix.SYS_MKDIRAT: {"mkdir", 1}, unix.SYS_UNLINKAT: {"remove", 1}, unix.SYS_SYMLINKAT: {"link", 2},
	unix.SYS_RENAMEAT: {"rename", 3}, unix.SYS_RENAMEAT2: {"rename", 3},
}

// Files runs do, and asks decide about each of its calls on dir or below it. The call fails unless the answer is 0. The
// calls of other goroutines are not intercepted, and do must not start a process.
func Files(dir string, decide func(Call) unix.Errno, do func()) error {
	return Calls(slices.Collect(maps.Keys(fileCalls)), func(n Notification) unix.Errno {
		if rest, ok := strings.CutPrefix(pathOf(n)+"/", dir+"/"); ok {
			return decide(Call{fileCalls[n.Call].name, filepath.Clean(rest)})
		}
		return 0
	}, do)
}

// pathOf returns the file of a call, or "" if its descriptor is not open.
func pathOf(n Notification) string {
	if i := fileCalls[n.Call].path; i > 0 {
		return unpinned(n.StringAt(n.Args[i]))
	}
	path, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", int32(n.Args[0])))
	return path
}

// unpinned returns the real name of a path that package safepath has pinned to a descriptor.
func unpinned(path string) string {
	const descriptors = "/proc/self/fd/"
	rest, pinned := strings.CutPrefix(path, descriptors)
	fd, below, _ := strings.Cut(rest, "/")
	if !pinned {
		return path
	}
	target, _ := os.Readlink(descriptors + fd)
	return filepath.Join(target, below)
}
