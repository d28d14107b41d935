package storage

import (
	"fmt"

	"github.com/hamgr/hamgr/storage/wire"
)

// TrackOtherPages starts to record which of the pages of OtherPages are written.
func (r *Replica) TrackOtherPages() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, image := range r.images {
		if b := r.layout.Blocks[i]; r.shared[b.Name] == "" {
			image.changed = makeBits(b.Size / wire.PageSize)
		}
	}
}

// ChangedOtherPages yields the pages that were written since TrackOtherPages. The replica must be frozen.
func (r *Replica) ChangedOtherPages(yield func(block int, offset uint64, data []byte) error) error {
	page := make([]byte, wire.PageSize)
	for i, b := range r.layout.Blocks {
		image := r.images[i]
		if image.changed == nil {
			continue
		}

		for offset := uint64(0); offset < b.Size; offset += wire.PageSize {
			if !image.changed.isSet(offset / wire.PageSize) {
				continue
			}
			if _, err := image.ReadAt(page, int64(offset)); err != nil {
				return fmt.Errorf("read the RAM block %s: %w", b.Name, err)
			}
			if err := yield(i, offset, page); err != nil {
				return err
			}
		}
	}
	return nil
}
