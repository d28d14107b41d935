package diskmirror

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// The tests in this file take single decisions of the queue. Those in model_test.go follow guests over time.

func TestLargeWindowLastsOnlyWhileTheLinkConfirmsIt(t *testing.T) {
	for name, c := range map[string]struct {
		rate    int
		idle    time.Duration
		trickle bool
		kept    bool
	}{
		"a short rest":        {rate: 125e6, idle: windowKept / 2, kept: true},
		"a long rest":         {rate: 125e6, idle: 2 * windowKept},
		"a trickle of writes": {rate: 125e6, idle: 2 * windowKept, trickle: true},
		"a slow link":         {rate: 2e6, idle: 4 * windowKept, kept: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			to, _ := slowLink(t, c.rate)
			q := to.queue
			for range 100 {
				check.Must(t, to.Write(0, megabyte))
			}
			check.Must(t, q.await(func() bool { return q.queued == 0 }))
			want := window(initialQueued)
			if c.kept {
				want = q.window
			}
			for range 10 {
				if time.Sleep(c.idle / 10); c.trickle {
					writePage(t, q, 0)
				}
			}
			writePage(t, q, 0)
			if synctest.Wait(); q.window != want {
				t.Errorf("%s: got a window of %d bytes, want %d", name, q.window, want)
			}
		})
	}
}

// A window that shrank during a stall would only make the guest wait sooner.
func TestWindowOfAQueueWithWritesIsLeftToTheLink(t *testing.T) {
	q := newQueue(t.Context(), func(error) {})
	q.window, q.queued = maxQueued, 1
	if writePage(t, q, 0); q.window != maxQueued || (&Mirror{queue: q}).Unsent() != 4097 {
		t.Errorf("got a window of %d bytes with %d unsent ones", q.window, q.queued)
	}
}

func TestOnlyAWriteWithoutCreditIsOwedAfterACheckpoint(t *testing.T) {
	q := newQueue(t.Context(), func(error) {})
	grantWrites(q, 1, 0)
	q.lifted++
	for want := range 2 {
		if writePage(t, q, 0); q.account(0).owed != want || q.overdrew != (want > 0) {
			t.Errorf("got %d owed writes, want %d", q.account(0).owed, want)
		}
	}
	for _, step := range []struct{ granted, owed int }{{2, 1}, {3, 0}} {
		if grantWrites(q, uint64(step.granted), 0); q.account(0).owed != step.owed {
			t.Errorf("got %d owed writes after a grant of %d, want %d", q.account(0).owed, step.granted, step.owed)
		}
	}
}

func TestCopyWaitsForACommitWithoutCountingAsTheGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(t.Context(), func(err error) { t.Errorf("the session has ended: %v", err) })
		q.tail.batches = []batch{{epoch: 1, bytes: maxUncommitted}}
		time.AfterFunc(time.Minute, func() {
			if q.update(func() { q.tail.batches = nil }); q.waiting != 0 {
				t.Errorf("got %d waiting writes of the guest, want none", q.waiting)
			}
		})
		wantWait(t, "the copy", copyPage(t, q), time.Minute)
		if q.waiting != 0 || q.load.ForCommit != 0 {
			t.Errorf("got %d waiting writes and the totals %+v afterwards, want no wait", q.waiting, q.load)
		}
	})
}

// After the first commit, the backup host sends a grant only if it has changed.
func TestMissingGrantsEndNoProtectedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(t.Context(), func(err error) { t.Errorf("the session has ended: %v", err) })
		_, err := q.endEpoch()
		check.Must(t, err)
		grantWrites(q, 0, 0)
		for range 2 * maxBlocked / maxCreditWait {
			wantWait(t, "a write", writePage(t, q, 0), maxCreditWait)
		}
	})
}

func TestFailedQueueTakesNoWrite(t *testing.T) {
	q := newQueue(t.Context(), func(error) {})
	q.fail(io.EOF)
	if err := q.put(wire.DiskWrite{Length: 512}); !errors.Is(err, io.EOF) || q.open().count > 0 {
		t.Errorf("got %v and %d writes, want the failure and none", err, q.open().count)
	}
}

func TestQueueIsNotCalmWhileAWriteMayBeWaiting(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*queue)
		calm   bool
	}{
		"an idle queue":   {func(*queue) {}, true},
		"a full queue":    {func(q *queue) { q.queued = initialQueued }, false},
		"a waiting write": {func(q *queue) { q.waiting = 1 }, false},
		"short waits":     {func(q *queue) { q.waits++ }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*calmTicks*calmTick)
			defer cancel()
			q := newQueue(ctx, func(error) {})
			for at := range time.Duration(10) {
				defer time.AfterFunc(at*calmTicks/2*calmTick, func() { q.update(func() { c.change(q) }) }).Stop()
			}
			if err := q.awaitCalm(ctx); (err == nil) != c.calm {
				t.Errorf("%s: got %v, want calm: %t", name, err, c.calm)
			}
		})
	}
}
