package storage

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// tmpfsFile returns an allocated file on the kernel's internal tmpfs.
func tmpfsFile(t testing.TB, pages int) *os.File {
	t.Helper()
	fd, err := unix.MemfdCreate("image", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	check.Must(t, err)
	f := os.NewFile(uintptr(fd), "image")
	t.Cleanup(func() { f.Close() })
	check.Must(t, unix.Fallocate(fd, 0, 0, int64(pages)*wire.PageSize))
	return f
}

func newHotPages(t testing.TB, pages int) (*hotPages, *os.File) {
	t.Helper()
	f := tmpfsFile(t, pages)
	h := mapHotPages(f, uint64(pages)*wire.PageSize).(*hotPages)
	t.Cleanup(func() { h.Close() })
	return h, f
}

// residentPages returns how many pages of the mapping the kernel attributes to this process.
func residentPages(t *testing.T, h *hotPages) int {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	check.Must(t, err)
	_, entry, _ := strings.Cut(string(maps), fmt.Sprintf("\n%#p-", h.mapping.memory))
	_, entry, _ = strings.Cut(entry, "\nRss:")
	var kib int
	_, err = fmt.Sscan(entry, &kib)
	check.Must(t, err)
	return kib << 10 / wire.PageSize
}

// The file has what was written, whichever pages are mapped, and the process never grows beyond the limit.
func TestHotPages(t *testing.T) {
	const pages = 256
	h, f := newHotPages(t, pages)
	want, page := make([]byte, pages*wire.PageSize), make([]byte, wire.PageSize)
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 3000 {
		off := random.Int64N(pages-2) * wire.PageSize
		if _, err := h.ReadAt(page, off); err != nil || !bytes.Equal(page, want[off:][:wire.PageSize]) {
			t.Fatalf("step %d: got a page of %d and error %v, want a page of %d", step, page[0], err, want[off])
		}

		var pieces [][]byte
		for i := range 1 + random.IntN(3) {
			pieces = append(pieces, bytes.Repeat([]byte{byte(step + i)}, wire.PageSize))
		}

		check.Must(t, h.WriteAllAt(pieces, off))
		copy(want[off:], bytes.Join(pieces, nil))
		if step%200 != 0 {
			continue
		}
		if got := residentPages(t, h); got > pages/hotShare {
			t.Fatalf("step %d: got %d resident pages, want at most %d", step, got, pages/hotShare)
		}
	}

	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got other content (%v), want what was written", err)
	}
}

func TestHotPagesFollowTheWorkingSet(t *testing.T) {
	h, _ := newHotPages(t, hotShare) // One page may be mapped.
	read := func(page int64, times int) {
		for range times {
			_, err := h.ReadAt(make([]byte, wire.PageSize), page*wire.PageSize)
			check.Must(t, err)
		}
	}
	read(0, 1)
	for page := int64(1); page < 3; page++ {
		if read(page, missesPerPage-1); h.mapped[0] != 1<<(page-1) {
			t.Errorf("got the mapped pages %b, want page %d to stay", h.mapped, page-1)
		}
		if read(page, 1); h.mapped[0] != 1<<page {
			t.Errorf("got the mapped pages %b, want only page %d", h.mapped, page)
		}
	}
}

// Only whole mapped pages bypass the file, which is closed here so that every system call fails.
func TestHotPagesNeedNoSystemCall(t *testing.T) {
	h, f := newHotPages(t, 64)
	data := make([]byte, 2*wire.PageSize)
	_, err := h.ReadAt(data[:wire.PageSize], 0)
	check.Must(t, err)
	check.Must(t, f.Close())
	for _, tc := range []struct {
		off, length int64
		mapped      bool
	}{{0, wire.PageSize, true}, {1, wire.PageSize, false}, {0, 2 * wire.PageSize, false}} {
		_, readErr := h.ReadAt(data[:tc.length], tc.off)
		writeErr := h.WriteAllAt([][]byte{data[:tc.length]}, tc.off)
		if (readErr == nil) != tc.mapped || (writeErr == nil) != tc.mapped {
			t.Errorf("%+v: got %v from reading and %v from writing, want success only for a mapped page",
				tc, readErr, writeErr)
		}
	}
}

func TestOnlyLargeImagesAreMapped(t *testing.T) {
	for size, want := range map[uint64]bool{wire.PageSize: false, smallImage + wire.PageSize: true} {
		image, err := openImage(procPath(tmpfsFile(t, 1)), size)
		check.Must(t, err)
		if _, got := image.file.(*hotPages); got != want {
			t.Errorf("%d bytes: got mapped = %v, want %v", size, got, want)
		}
		check.Must(t, image.Close())
	}
}

// A page that the kernel cannot provide is an error, whether or not it was mapped before. A full tmpfs raises the same
// SIGBUS as this file, which has lost its pages and cannot grow.
func TestHotPagesWithoutMemory(t *testing.T) {
	h, f := newHotPages(t, 64)
	page := make([]byte, wire.PageSize)
	_, err := h.ReadAt(page, 0)
	check.Must(t, err)
	check.Must(t, f.Truncate(0))
	_, err = unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_GROW)
	check.Must(t, err)

	for _, state := range []string{"without memory", "closed"} {
		for _, off := range []int64{0, wire.PageSize} {
			if _, err := h.ReadAt(page, off); err == nil {
				t.Errorf("%s: got no error from reading at %d, want one", state, off)
			}
			if err := h.WriteAllAt([][]byte{page}, off); err == nil {
				t.Errorf("%s: got no error from writing at %d, want one", state, off)
			}
		}
		h.Close()
	}
}

// BenchmarkImage reads and writes scattered pages, as a commit of deltas does. The larger working set does not fit into
// the mapping.
func BenchmarkImage(b *testing.B) {
	const pages = 1 << 16
	for _, workingSet := range []int{500, 30_000} {
		hot, f := newHotPages(b, pages)
		check.Must(b, writeZeroes(hot, pages*wire.PageSize))
		order := rand.New(rand.NewPCG(1, 2)).Perm(pages)[:workingSet]
		for _, image := range []file{vectored{f}, hot} {
			b.Run(fmt.Sprintf("%d/%T", workingSet, image), func(b *testing.B) {
				pieces := [][]byte{make([]byte, wire.PageSize)}
				for i := 0; b.Loop(); i++ {
					off := int64(order[i%workingSet]) * wire.PageSize
					if _, err := image.ReadAt(pieces[0], off); err != nil {
						b.Fatal(err)
					}
					if err := image.WriteAllAt(pieces, off); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
