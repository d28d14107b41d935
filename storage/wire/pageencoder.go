package wire

import (
	"slices"
	"sync/atomic"
)

// pageEncoder turns slabs of page records into frames. One goroutine at a time may use it.
type pageEncoder struct {
	compressor
	cache           *pageCache    // nil if deltas are disabled
	encoded         atomic.Uint64 // bytes of all slabs so far; any goroutine may read it
	records, output []byte        // buffers that each call reuses
}

// frames returns the frames for slabs of a checkpoint, or of the first copy if epoch is 0. They are valid until the
// next call. The first copy bypasses the cache, because most of its pages never change again.
func (e *pageEncoder) frames(slabs [][]byte, epoch uint64) [][]byte {
	e.encoded.Add(uint64(totalSize(slabs)))
	if !e.enabled {
		for _, slab := range slabs {
			putHeader(slab, TypePages)
		}
		return slices.Clone(slabs) // Writing net.Buffers modifies the slice.
	}
	e.output = e.output[:0]
	for _, slab := range slabs {
		payload := slab[headerSize:]
		if epoch == 0 {
			var compressed bool
			if e.output, compressed = e.compressIfFaster(e.output, TypePages, payload); !compressed {
				e.output = appendFrame(e.output, TypePages, payload)
			}
			continue
		}
		if e.cache != nil {
			e.records = e.cache.encode(e.records[:0], payload, epoch)
			payload = e.records
		}
		e.output = e.appendFrame(e.output, TypePages, payload)
	}
	return [][]byte{e.output}
}
