package storage

import (
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestChangedOtherPages(t *testing.T) {
	type fill struct {
		block int
		page  uint64
		value byte
	}
	r, _ := newReplica(t)
	sender, _, _ := connect(t, r, nil)
	commit := func(epoch uint64, fills ...fill) {
		c := checkpoint(epoch, nil)
		for _, f := range fills {
			c.AddFill(f.block, f.page*wire.PageSize, f.value)
		}
		check.Must(t, ship(t.Context(), sender, c))
	}

	commit(1, fill{1, 0, 7}, fill{1, 1, 7})
	r.TrackOtherPages()
	commit(2, fill{0, 2, 8}, fill{1, 0, 0}, fill{1, 3, 8})
	commit(3, fill{1, 3, 9})
	check.Must(t, r.Freeze(8))

	var got []fill
	check.Must(t, r.ChangedOtherPages(func(block int, offset uint64, data []byte) error {
		got = append(got, fill{block, offset / wire.PageSize, data[0]})
		return nil
	}))
	if want := []fill{{1, 0, 0}, {1, 3, 9}}; !slices.Equal(got, want) {
		t.Errorf("got the pages %v, want %v", got, want)
	}
	if err := r.ChangedOtherPages(func(int, uint64, []byte) error { return io.EOF }); !errors.Is(err, io.EOF) {
		t.Errorf("got the error %v, want that of the receiver", err)
	}
}
