package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/inject"
)

// file is a regular file that another process uses.
type file struct {
	path string // leads through /proc
	unix.Stat_t
}

// fileOf returns the file that a system call concerns.
func fileOf(n inject.Notification) (f file, ok bool) {
	process, stat := fmt.Sprint("/proc/", n.Thread), unix.Stat
	f.path = fmt.Sprint(process, "/fd/", int32(n.Args[0]))
	switch n.Call {
	case unix.SYS_MADVISE, unix.SYS_MUNMAP:
		f.path = mappingAt(process, n.Args[0])
	case unix.SYS_UNLINKAT:
		name := n.StringAt(n.Args[1])
		if filepath.IsAbs(name) {
			f.path = process + "/root"
		} else if int32(n.Args[0]) == unix.AT_FDCWD {
			f.path = process + "/cwd"
		}
		f.path, stat = f.path+"/"+name, unix.Lstat
	}
	ok = stat(f.path, &f.Stat_t) == nil && f.Mode&unix.S_IFMT == unix.S_IFREG
	return f, ok
}

// mappingAt returns the path of the file that is mapped at an address.
func mappingAt(process string, address uint64) string {
	mappings, _ := os.ReadFile(process + "/maps") // The process may have been killed.
	for line := range strings.Lines(string(mappings)) {
		var from, to uint64
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err == nil && from <= address && address < to {
			return fmt.Sprintf("%s/map_files/%x-%x", process, from, to)
		}
	}
	return ""
}

func (f file) allocated() int64 { return f.Blocks * 512 }

// references counts the names, descriptors and mappings that keep the file alive. It may stop early once it has found
// more than one.
func (f file) references() int {
	count := int(f.Nlink)
	for _, pattern := range []string{"/proc/[0-9]*/fd/*", "/proc/[0-9]*/map_files/*"} {
		if count > 1 {
			break
		}
		paths, _ := filepath.Glob(pattern) // The patterns are valid.
		for _, path := range paths {
			var other unix.Stat_t
			if unix.Stat(path, &other) == nil && other.Dev == f.Dev && other.Ino == f.Ino {
				count++
			}
		}
	}
	return count
}

// dirtyBytes returns how much of a file has yet to be written back, or 0 if the kernel cannot tell.
func dirtyBytes(f file) int64 {
	open, err := os.Open(f.path)
	if err != nil {
		return 0
	}
	defer open.Close()
	var cache unix.Cachestat_t
	if unix.Cachestat(uint(open.Fd()), &unix.CachestatRange{}, &cache, 0) != nil {
		return 0
	}
	return int64(cache.Dirty) * int64(os.Getpagesize())
}
