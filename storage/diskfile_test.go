package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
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
