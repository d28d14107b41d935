package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
	"github.com/hamgr/hamgr/test/volume"
)

// fileIn returns an empty disk that is closed when the test ends.
func fileIn(t testing.TB, dir string, disk wire.Disk) *diskFile {
	f, err := newDiskFile(dir+"/"+disk.Target+".raw", "", disk)
	check.Must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func TestOnlyExt4GetsLargeWritesInAlignedParts(t *testing.T) {
	const at = 124<<10 + 512
	content := make([]byte, 256<<10)
	rand.NewChaCha8([32]byte{}).Read(content)
	for dir, want := range map[string]string{
		volume.ForTest(t, 64*mib).Dir(): "[127488+3584 131072+131072 262144+127488]",
		smallFileSystem(t, "64m"):       "[127488+262144]",
	} {
		f := fileIn(t, dir, rawDisk)
		var calls []string
		var err error
		check.Must(t, inject.Calls([]int32{unix.SYS_PWRITE64}, func(n inject.Notification) unix.Errno {
			calls = append(calls, fmt.Sprint(n.Args[3], "+", n.Args[2]))
			return 0
		}, func() { err = f.write(wire.DiskWrite{Offset: at, Length: uint64(len(content)), Data: content}) }))
		check.Must(t, err)

		got := make([]byte, len(content))
		_, err = f.ReadAt(got, at)
		if err != nil || fmt.Sprint(calls) != want || !bytes.Equal(got, content) {
			t.Errorf("got the writes %v, the error %v and the right data: %t, want %s", calls, err, bytes.Equal(got, content), want)
		}
	}
}

func TestWriteEndsAtTheFirstPartThatFails(t *testing.T) {
	f := fileIn(t, volume.ForTest(t, 64*mib).Dir(), rawDisk)
	var written int
	var err error
	check.Must(t, inject.Calls([]int32{unix.SYS_PWRITE64}, func(n inject.Notification) unix.Errno {
		if n.Args[3] == largestFolio {
			return unix.ENOSPC
		}
		return 0
	}, func() { written, err = f.WriteAt(make([]byte, mib), 0) }))
	if written != largestFolio || !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %d bytes and the error %v, want %d and ENOSPC", written, err, largestFolio)
	}
}

// Only fsync stores the modification time, which is part of the version of an image in a pool.
func TestOnlyAnImageInAPoolIsFlushedWithItsTimes(t *testing.T) {
	for pool, want := range map[string]int32{"": unix.SYS_FDATASYNC, t.TempDir() + "/guest" + PoolSuffix: unix.SYS_FSYNC} {
		f, err := newDiskFile(t.TempDir()+"/vda.raw", pool, rawDisk)
		check.Must(t, err)
		var got int32
		check.Must(t, inject.Calls([]int32{unix.SYS_FSYNC, unix.SYS_FDATASYNC}, func(n inject.Notification) unix.Errno {
			got = n.Call
			return unix.EIO
		}, func() { err = f.sync() }))
		if f.Close(); got != want || !errors.Is(err, unix.EIO) {
			t.Errorf("pool %q: got %v from system call %d, want EIO from %d", pool, err, got, want)
		}
	}
}

func TestFileThatCannotBeExaminedIsNotUsed(t *testing.T) {
	dir := t.TempDir()
	path := fileIn(t, dir, rawDisk).Name()
	for name, use := range map[string]func() error{
		"open":          func() error { _, err := openDiskFile(path, rawDisk); return err },
		"create":        func() error { _, err := newDiskFile(dir+"/vdb.raw", "", rawDisk); return err },
		"flush by name": func() error { return syncFile(path) },
	} {
		var err error
		check.Must(t, inject.Calls([]int32{unix.SYS_FSTAT}, func(n inject.Notification) unix.Errno {
			if file, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", n.Args[0])); strings.HasSuffix(file, ".raw") {
				return unix.EIO
			}
			return 0
		}, func() { err = use() }))
		if !errors.Is(err, unix.EIO) {
			t.Errorf("%s: got %v, want EIO", name, err)
		}
	}
}

// BenchmarkSmallFolios reports the CPU time of writes in parts, as a multiple of that of whole writes: for filling a file
// on ext4, and for overwriting random pages of it afterwards. Both include the flush.
func BenchmarkSmallFolios(b *testing.B) {
	const size = 128 * mib
	dir, content := volume.ForTest(b, 2*size).Dir(), bytes.Repeat([]byte{'a'}, mib)
	fill, pages := map[bool]float64{}, map[bool]float64{}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for b.Loop() {
		for _, parts := range []bool{false, true, true, false} {
			f := fileIn(b, dir, wire.Disk{Target: "vda", Size: size})
			f.onExt4 = parts
			timed := func(count, length int, place func(i int) int) float64 {
				began := threadTime(b)
				for i := range count {
					_, err := f.WriteAt(content[:length], int64(place(i)*length))
					check.Must(b, err)
				}
				check.Must(b, f.sync())
				return (threadTime(b) - began).Seconds()
			}
			fill[parts] += timed(size/mib, mib, func(i int) int { return i })
			pages[parts] += timed(8192, 4096, func(int) int { return rand.N(size / 4096) })
			f.Close()
		}
	}
	b.ReportMetric(fill[true]/fill[false], "fill-ratio")
	b.ReportMetric(pages[true]/pages[false], "pages-ratio")
}

func threadTime(b *testing.B) time.Duration {
	var used unix.Timespec
	check.Must(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used))
	return time.Duration(used.Nano())
}
