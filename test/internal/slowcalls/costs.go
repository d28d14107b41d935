package main

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/inject"
)

// The time that each kind of work takes for one GiB. The figures for memory are those of a slow machine, and the others
// are assumptions.
const (
	allocateTime = time.Second
	freeTime     = 150 * time.Millisecond
	deleteTime   = 2 * time.Millisecond
	flushTime    = 5 * time.Second
)

// minDisk is the size from which a file counts as a thin disk.
const minDisk = 1 << 40

// costs describes the guest that the real one stands for.
type costs struct {
	memoryMiB              int64
	memoryScale, diskScale float64

	// Each flush of a file in flushDir takes the duration in the file flushDelay, while that exists. If a name
	// follows the duration, only the directories with such an entry are slow.
	flushDir, flushDelay string
}

type delay struct {
	work     string
	duration time.Duration
}

func delayFor(work string, bytes int64, scale float64, perGiB time.Duration) delay {
	return delay{work, time.Duration(float64(bytes) / (1 << 30) * scale * float64(perGiB))}
}

// of returns the delay for a system call.
func (c costs) of(n inject.Notification) delay {
	f, ok := fileOf(n)
	if d := c.slowFlush(n, f); d > 0 {
		return delay{"flush", d}
	}
	if !ok || !c.isMemory(f) && f.Size < minDisk {
		return delay{}
	}
	switch n.Call {
	case unix.SYS_FALLOCATE:
		if n.Args[1]&unix.FALLOC_FL_PUNCH_HOLE != 0 {
			return c.free(f, int64(n.Args[3]))
		}
		return c.allocate(f, int64(n.Args[3]))
	case unix.SYS_MADVISE:
		switch n.Args[2] {
		case unix.MADV_POPULATE_READ, unix.MADV_POPULATE_WRITE:
			return c.allocate(f, int64(n.Args[1]))
		case unix.MADV_REMOVE:
			return c.free(f, int64(n.Args[1]))
		}
	case unix.SYS_FTRUNCATE:
		return c.remove(f, max(0, f.Size-int64(n.Args[1])))
	case unix.SYS_UNLINKAT, unix.SYS_CLOSE, unix.SYS_MUNMAP:
		if (f.Nlink == 0 || n.Call == unix.SYS_UNLINKAT) && f.references() == 1 {
			return c.remove(f, f.Size)
		}
	case unix.SYS_FSYNC, unix.SYS_FDATASYNC:
		if !c.isMemory(f) {
			return delayFor("flush", dirtyBytes(f), 1, flushTime)
		}
	}
	return delay{}
}

func (c costs) slowFlush(n inject.Notification, f file) time.Duration {
	if c.flushDir == "" || n.Call != unix.SYS_FSYNC && n.Call != unix.SYS_FDATASYNC {
		return 0
	}
	text, _ := os.ReadFile(c.flushDelay) // Without the file, there is no delay.
	duration, entry, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	if name, _ := os.Readlink(f.path); !strings.HasPrefix(name, c.flushDir) {
		return 0
	}
	if _, err := os.Stat(f.path + "/" + entry); entry != "" && err != nil {
		return 0
	}
	d, _ := time.ParseDuration(duration)
	return d
}

// isMemory reports whether a file holds the guest's RAM. Its ROMs and video memory do not grow with it.
func (c costs) isMemory(f file) bool {
	var fs unix.Statfs_t
	return f.Size >= c.memoryMiB<<20/2 && f.Size < minDisk && unix.Statfs(f.path, &fs) == nil &&
		fs.Type == unix.TMPFS_MAGIC
}

func (c costs) allocate(f file, length int64) delay {
	if !c.isMemory(f) {
		return delay{}
	}
	return delayFor("allocate", min(length, f.Size-f.allocated()), c.memoryScale, allocateTime)
}

func (c costs) free(f file, length int64) delay {
	if !c.isMemory(f) {
		return delay{}
	}
	return delayFor("free", min(length, f.allocated()), c.memoryScale, freeTime)
}

func (c costs) remove(f file, length int64) delay {
	if c.isMemory(f) {
		return c.free(f, length)
	}
	return delayFor("delete", length, c.diskScale, deleteTime)
}
