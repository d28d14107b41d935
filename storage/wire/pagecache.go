package wire

import (
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// pageCache holds the last sent version of recently changed pages, so that their next versions can be sent as deltas.
// It has a fixed size, and evicts pages with the clock algorithm. It is safe for concurrent use.
type pageCache struct {
	mu     sync.Mutex // guards what follows
	memory []byte     // outside the Go heap, where the garbage collector would reserve as much again; nil after close
	slots  []slot
	index  map[pageKey]int
	hand   int // the next slot to consider for replacement
}

// pageKey identifies a page. The zero value is no page.
type pageKey struct {
	blockPlusOne int
	offset       uint64
}

// slot describes one page of pageCache.memory.
type slot struct {
	key    pageKey
	epoch  uint64 // the last epoch in which the page was sent
	reused bool   // the page was sent again since the hand last passed
}

// newPageCache reserves address space for a cache. The kernel allocates the memory when it is first used.
func newPageCache(pages int) (*pageCache, error) {
	memory, err := unix.Mmap(-1, 0, pages*PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, fmt.Errorf("allocate a delta cache of %d pages: %w", pages, err)
	}
	return &pageCache{memory: memory, slots: make([]slot, pages), index: map[pageKey]int{}}, nil
}

// encode appends the records of a PAGES payload to out, as deltas where that is possible and shorter.
func (c *pageCache) encode(out, payload []byte, epoch uint64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.memory == nil {
		return append(out, payload...)
	}
	_ = ParsePages(payload, func(p Page) error { // Pages has built the payload, so it is well-formed.
		out = c.encodePage(out, p, epoch)
		return nil
	})
	return out
}

func (c *pageCache) encodePage(out []byte, p Page, epoch uint64) []byte {
	key := pageKey{p.Block + 1, p.Offset}
	i, cached := c.index[key]
	if !cached {
		i = c.replace(key)
	}

	s, old := &c.slots[i], (*[PageSize]byte)(c.memory[i*PageSize:])
	// The backup host applies a delta to the last committed page, so a second version within an epoch is sent whole.
	committed := cached && s.epoch != epoch
	s.epoch, s.reused = epoch, cached
	if p.Data == nil {
		old[0] = p.Value
		for n := 1; n < PageSize; n *= 2 {
			copy(old[n:], old[:n])
		}
		return appendRecord(out, p.Block, pageFill, p.Value, p.Offset)
	}
	if committed {
		if delta, shorter := appendDelta(out, p.Block, p.Offset, old, (*[PageSize]byte)(p.Data)); shorter {
			return delta
		}
	}
	copy(old[:], p.Data)
	return append(appendRecord(out, p.Block, pageData, 0, p.Offset), p.Data...)
}

// replace evicts the next page that was not reused recently, and assigns its slot to key.
func (c *pageCache) replace(key pageKey) int {
	for c.slots[c.hand].reused {
		c.slots[c.hand].reused = false
		c.hand = (c.hand + 1) % len(c.slots)
	}
	i := c.hand
	c.hand = (c.hand + 1) % len(c.slots)
	delete(c.index, c.slots[i].key)
	c.slots[i].key, c.index[key] = key, i
	return i
}

// close frees the cache. Pages are sent whole afterwards.
func (c *pageCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.memory != nil {
		_ = unix.Munmap(c.memory) // It fails only for memory that Mmap has not returned.
	}
	c.memory, c.slots, c.index = nil, nil, nil
}
