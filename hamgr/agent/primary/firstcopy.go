package primary

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

// checkpointSink collects an epoch's pages in memory while the guest is paused.
type checkpointSink struct{ c *wire.Checkpoint }

func (s checkpointSink) Layout([]byte, []colo.Block) error { return nil }

func (s checkpointSink) Page(block int, offset uint64, data []byte) error {
	s.c.Add(block, offset, data)
	return nil
}

func (s checkpointSink) Fill(block int, offset uint64, value byte) error {
	s.c.AddFill(block, offset, value)
	return nil
}

// flushAt bounds what the first copy keeps in memory before it is sent: 1 MiB.
const flushAt = 256

// The last part of the first copy should be more than QEMU can have written of it and the
// sink not read. That is what a socket holds (colo, sendBuffer): 4 MiB of pages, but zero
// pages take 9 octets each, and of these QEMU may be further ahead. So it is larger where
// it does not take long.
const (
	lastPart     = 8 << 20
	lastPartMost = 32 << 20
)

// lastPartOf is for a first copy that is bound to so many bytes a second, 0: to none. It
// takes a tenth of a second at most, unless it is the least.
func lastPartOf(bandwidth uint64) uint64 {
	if bandwidth == 0 {
		return lastPartMost
	}
	return min(lastPartMost, max(lastPart, bandwidth/10))
}

// flushTimeout bounds how long the backup takes for what is sent at once when the guest may
// stand still. Before that it may take longer: it reserves all of the memory first.
const flushTimeout = 5 * time.Second

var errSlowBackup = fmt.Errorf("the backup host took more than %v to accept part of the guest's memory or disks; check that it is reachable and that the network is fast enough", flushTimeout)

// A first copy may take as long as its guest's memory and the network need, while it gets on.
const (
	// stallTimeout bounds the time without a page, beside reserveTimeout for each GiB: the backup reserves all of
	// the memory before it takes one.
	stallTimeout   = time.Minute
	reserveTimeout = time.Second
	// againTimeout bounds what comes after all memory has been sent once, unless that took longer: the guest may
	// write faster than the network takes it.
	againTimeout = 10 * time.Minute
)

var (
	errStalled = errors.New("the initial sync has stalled; check that the backup host is reachable and that libvirt responds")
	errEndless = errors.New("the initial sync cannot catch up: the guest writes faster than the network can carry; protect it when it is less busy")
)

// copyLimit ends a first copy that gets no further.
type copyLimit struct {
	cancel context.CancelCauseFunc
	began  time.Time
	stall  time.Duration
	stalls *time.Timer
	again  *time.Timer // nil until all memory has been sent once
}

func limitCopy(ctx context.Context, memory uint64) (context.Context, *copyLimit) {
	ctx, cancel := context.WithCancelCause(ctx)
	l := &copyLimit{cancel: cancel, began: time.Now(), stall: stallTimeout + time.Duration(memory>>30)*reserveTimeout}
	l.stalls = time.AfterFunc(l.stall, func() { cancel(errStalled) })
	return ctx, l
}

func (l *copyLimit) progress(done, total uint64) {
	l.stalls.Reset(l.stall)
	if done >= total && l.again == nil {
		l.again = time.AfterFunc(max(againTimeout, time.Since(l.began)), func() { l.cancel(errEndless) })
	}
}

func (l *copyLimit) end() {
	l.stalls.Stop()
	if l.again != nil {
		l.again.Stop()
	}
	l.cancel(nil)
}

// firstCopy sends the first copy while it is read.
type firstCopy struct {
	ctx     context.Context // of the copy
	sender  *wire.Sender
	pages   wire.Pages
	stats   *stats
	pacer   *memoryPacer // may be nil
	total   uint64
	done    uint64
	last    uint64
	flushed func() // called now and then
	ending  func() // called once, when no more than last is to come
}

// Layout announces the memory before its first page.
func (s *firstCopy) Layout(configuration []byte, blocks []colo.Block) error {
	l := wire.Layout{Configuration: configuration}
	for _, b := range blocks {
		l.Blocks = append(l.Blocks, wire.Block{Name: b.Name, Size: b.Size})
		s.total += b.Size
	}
	return s.sender.Layout(l)
}

func (s *firstCopy) Page(block int, offset uint64, data []byte) error {
	s.pages.Add(block, offset, data)
	return s.progress()
}

func (s *firstCopy) Fill(block int, offset uint64, value byte) error {
	s.pages.AddFill(block, offset, value)
	return s.progress()
}

func (s *firstCopy) progress() error {
	s.done += colo.PageSize
	if s.ending != nil && s.mayEnd() {
		s.ending()
		s.ending = nil
	}
	if s.pages.Count() < flushAt {
		return nil
	}
	s.stats.sync(s.done, s.total)
	s.flushed()
	size, before := s.pages.Bytes(), s.sender.Sent()
	if err := s.flush(); err != nil || s.pacer == nil {
		return err
	}
	// Compression may have shrunk the pages. Any traffic beyond their size consists of the guest's disk writes.
	return s.pacer.pace(s.ctx, min(size, int(s.sender.Sent()-before)), s.mayEnd())
}

// mayEnd: all memory has been sent once, or nearly.
func (s *firstCopy) mayEnd() bool { return s.done+s.last >= s.total }

func (s *firstCopy) flush() error {
	ctx := s.ctx
	if s.mayEnd() {
		bounded, cancel := context.WithTimeoutCause(ctx, flushTimeout, errSlowBackup)
		defer cancel()
		ctx = bounded
	}
	return s.sender.Flush(ctx, &s.pages)
}
