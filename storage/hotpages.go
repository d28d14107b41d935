package storage

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// smallImage is the size up to which an image is not mapped. Such blocks hold firmware and framebuffers.
	smallImage = 64 << 20
	// hotShare and maxHotBytes limit the mapped pages of an image to 1/16 of its size, and to 64 MiB.
	hotShare    = 16
	maxHotBytes = 64 << 20
	// missesPerPage is how many reads must miss a full mapping, for each of its pages, before it is emptied. Mapping a
	// page costs more than reading it, so a guest with a large working set must not replace the pages all the time.
	missesPerPage = 16
)

// hotPages accesses the frequently changing pages of an image through a mapping, and all others with system calls. A
// page is mapped when it is read, which happens whenever a delta for it arrives. That saves two system calls in each
// later checkpoint.
//
// The OOM killer counts mapped pages as the daemon's own, so their number is limited. If the whole image were mapped,
// the daemon would be the largest process on a backup host.
type hotPages struct {
	limit int // of count

	mu      sync.Mutex // guards what follows
	mapping mappedFile
	mapped  bits // by page
	count   int  // of the bits in mapped
	misses  int  // reads of other pages since count reached limit
}

// mapHotPages returns the file of an image. It uses only system calls if there is no address space for the mapping.
func mapHotPages(f *os.File, size uint64) file {
	memory, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return vectored{f}
	}
	_ = unix.Madvise(memory, unix.MADV_DONTDUMP) // A guest's memory does not belong in the daemon's core dump.
	return &hotPages{
		limit:   int(min(size/hotShare, maxHotBytes) / wire.PageSize),
		mapping: mappedFile{f, memory}, mapped: makeBits(size / wire.PageSize),
	}
}

// ReadAt implements file.
func (h *hotPages) ReadAt(p []byte, off int64) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if page, ok := h.pageAt(p, off); ok && (h.mapped.isSet(page) || h.admit(page)) {
		return h.mapping.ReadAt(p, off)
	}
	return h.mapping.File.ReadAt(p, off)
}

// WriteAllAt implements file.
func (h *hotPages) WriteAllAt(pieces [][]byte, off int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, p := range pieces {
		if page, ok := h.pageAt(p, off+int64(i)*wire.PageSize); !ok || !h.mapped.isSet(page) {
			return vectored{h.mapping.File}.WriteAllAt(pieces, off)
		}
	}
	return h.mapping.WriteAllAt(pieces, off)
}

// pageAt returns the page at an offset, and whether p covers exactly that page of the image.
func (h *hotPages) pageAt(p []byte, off int64) (page uint64, ok bool) {
	inside := uint64(off) < uint64(len(h.mapping.memory))
	return uint64(off) / wire.PageSize, inside && off%wire.PageSize == 0 && len(p) == wire.PageSize
}

// admit tries to map a page.
func (h *hotPages) admit(page uint64) bool {
	if h.count == h.limit {
		h.misses++
		// Unmapping does not change the file's pages.
		if h.misses < missesPerPage*h.limit || unix.Madvise(h.mapping.memory, unix.MADV_DONTNEED) != nil {
			return false
		}
		clear(h.mapped)
		h.count, h.misses = 0, 0
	}
	// Unlike a read fault, this maps no neighbouring pages, and returns an error when memory has run out.
	if unix.Madvise(h.mapping.memory[page*wire.PageSize:][:wire.PageSize], unix.MADV_POPULATE_WRITE) != nil {
		return false
	}
	h.mapped.set(page)
	h.count++
	return true
}

// Close implements file.
func (h *hotPages) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mapping.Close()
}
