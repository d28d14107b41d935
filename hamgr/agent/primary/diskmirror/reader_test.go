package diskmirror

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/test/check"
)

func TestSentPiecesAreChargedAndNoLongerTracked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 3 * inflight.RequestSize
		r, _ := newThinReader(t, size, nil)
		m, began := r.mirror, time.Now()
		m.budget.total = syncbudget.New(inflight.RequestSize)
		check.Must(t, errors.Join(r.send(0, size), m.reads.Wait()))
		if took := time.Since(began); took < time.Second || len(m.queue.reading) > 0 {
			t.Errorf("got %d tracked pieces after %v, want none after a wait for the budget", len(m.queue.reading), took)
		}
	})
}

func TestQueuedPieceCountsAsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newThinReader(t, block, nil)
		check.Must(t, r.send(0, block))
		time.Sleep(stallTimeout / 2)
		check.Must(t, r.mirror.reads.Wait())
		queued := time.Now()
		if got := check.Receive(t, r.stall.C, "the stall").Sub(queued); got != stallTimeout {
			t.Errorf("got a stall %v after the last piece, want %v", got, stallTimeout)
		}
	})
}

func TestPieceThatIsRefusedEndsItsRange(t *testing.T) {
	r, _ := newThinReader(t, largeRange, nil)
	defer r.mirror.reads.Close()
	r.sent = func(uint64) { t.Error("got progress, want none") }
	r.mirror.queue.fail(syscall.EPIPE)
	if err := r.send(0, largeRange); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("got %v, want the error of the queue", err)
	}
}

func TestNoReadStartsDuringARest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		m := &Mirror{ctx: ctx, yielder: inflight.NewYielder()}
		time.Sleep(time.Second)
		time.AfterFunc(time.Millisecond, cancel)
		if err := m.startRead(func() error { return nil }, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want an end during the rest", err)
		}
	})
}

func TestNoReadOutlivesItsExport(t *testing.T) {
	for useErr, want := range map[error]error{nil: syscall.EIO, syscall.EPIPE: syscall.EPIPE} {
		m, _ := mirrorOnFakeQEMU(t, nil)
		err := m.read("", nbd.OpenMapped, func([]*reader) error {
			return errors.Join(m.reads.Go(func() error { return syscall.EIO }, nil), useErr)
		})
		if left := m.reads.Wait(); !errors.Is(err, want) || left != nil {
			t.Errorf("got %v, and %v from a remaining read, want %v and none", err, left, want)
		}
	}
}

// countedConn counts the writes to a connection.
type countedConn struct {
	net.Conn
	writes int
}

func (c *countedConn) Write(b []byte) (int, error) {
	c.writes++
	return c.Conn.Write(b)
}

func TestQEMUsHeapGrowsBeforeTheFirstRead(t *testing.T) {
	m, _ := mirrorOnFakeQEMU(t, blocks{0: 7})
	var counted countedConn
	open := func(conn net.Conn, export, bitmap string) (*nbd.Client, error) {
		defer func() { counted.writes = 0 }()
		counted.Conn = conn
		return nbd.OpenMapped(&counted, export, bitmap)
	}
	check.Must(t, m.read("", open, func(disks []*reader) error {
		requests, data := counted.writes, make([]byte, block)
		if err := disks[0].Read(data, 0); requests != 1 || err != nil || data[0] != 7 {
			t.Errorf("got the value %d (%v) after %d requests, want 7 after one", data[0], err, requests)
		}
		return nil
	}))
}

func TestCopyYieldsToTheGuestsOfItsHost(t *testing.T) {
	m, _ := mirrorOnFakeQEMU(t, nil)
	m.hostWrites = new(atomic.Uint64)
	if err := m.copy(); err != nil || m.yielder == nil {
		t.Errorf("got %v and the yielder %v, want a copy that yields", err, m.yielder)
	}
}

func TestUsedRangesAreSearchedOnlyOnce(t *testing.T) {
	r, e := newThinReader(t, 8*block, blocks{0: 1, 3 * block: 2, 7 * block: 3})
	searches := 0
	e.searched = func() error { searches++; return nil }
	list := func() (offsets []uint64) {
		searches = 0
		check.Must(t, r.used(func(offset, _ uint64) error { offsets = append(offsets, offset/block); return nil }))
		return offsets
	}
	for range 2 {
		if got := list(); !slices.Equal(got, []uint64{0, 3, 7}) {
			t.Errorf("got the blocks %v, want 0, 3 and 7", got)
		}
	}
	if searches > 0 {
		t.Errorf("got %d searches for known ranges, want none", searches)
	}
}

func TestFragmentsAreListedTogether(t *testing.T) {
	const size = 3*largeRange + block/2
	content := blocks{size - block/2: 1}
	for at := uint64(0); at < size; at += 5 * block {
		content[at], content[at+block], content[at+2*block] = 1, 1, 1
	}
	maps.DeleteFunc(content, func(at uint64, _ byte) bool { return at >= size })
	r, e := newThinReader(t, size, content)
	searches, listed := 0, blocks{}
	e.searched = func() error { searches++; return nil }
	check.Must(t, r.used(func(offset, length uint64) error {
		if length == 0 || offset+length > size {
			t.Errorf("got %d bytes at %d", length, offset)
		}
		for at := offset; at < offset+length; at += block {
			listed[at]++
		}
		return nil
	}))
	if !maps.Equal(listed, content) || searches > 4 || len(r.found) > len(content)/2 {
		t.Errorf("got %d blocks in %d ranges from %d searches, want each of %d once", len(listed), len(r.found), searches, len(content))
	}
}

// unlistedExport cannot list its blocks.
type unlistedExport struct{ export }

func (unlistedExport) Blocks(_, _, _ uint64) ([]nbd.Block, error) { return nil, syscall.EIO }

func TestListOfUsedRangesEndsAtTheFirstFailure(t *testing.T) {
	content := blocks{0: 1, 2 * block: 2, 4 * block: 3}
	r, e := newThinReader(t, 8*block, content)
	r.export = unlistedExport{e}
	if err := r.used(func(_, _ uint64) error { return nil }); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the error of the list", err)
	}

	for _, failing := range []uint64{0, 2 * block} {
		r, _ := newThinReader(t, 8*block, content)
		for range 2 { // The second call yields what the first one has found.
			var last uint64
			err := r.used(func(offset, _ uint64) error {
				if last = offset; offset == failing {
					return syscall.EPIPE
				}
				return nil
			})
			if !errors.Is(err, syscall.EPIPE) || last != failing {
				t.Errorf("got %v after the range at %d, want the failure at %d", err, last, failing)
			}
		}
	}
}

func TestReaderRemembersALimitedNumberOfRanges(t *testing.T) {
	r, _ := newThinReader(t, 8*block, blocks{0: 1, 3 * block: 2})
	r.found = make([]diskRange, maxFound-1)
	var total uint64
	check.Must(t, r.used(func(_, length uint64) error { total += length; return nil }))
	if len(r.found) != maxFound || total != 2*block {
		t.Errorf("got %d remembered ranges and %d bytes, want %d and two blocks", len(r.found), total, maxFound)
	}
}
