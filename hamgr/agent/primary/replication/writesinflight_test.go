package replication

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// diskQueue returns a field of the queue of disk writes, which only a running QEMU could fill.
func (f *fixture) diskQueue(name string) reflect.Value {
	field := reflect.ValueOf(f.disks).Elem().FieldByName("queue").Elem().FieldByName(name)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}

// announcedSource calls before when it is asked for a checkpoint.
type announcedSource struct {
	*fakeSource
	before func()
}

func (s announcedSource) Checkpoint(ctx context.Context, c *wire.Checkpoint, stopped, saved func() error) error {
	s.before()
	return s.fakeSource.Checkpoint(ctx, c, stopped, saved)
}

// The steps before a pause can wait for the link, for the guest or for a handshake. Without a limit, a guest would
// meanwhile queue more writes than a slow link can carry in time.
func TestWritesAreUnlimitedOnlyWhileQEMUPausesTheGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, e := newFixture(t, core.Buffer), &protocol.Epoch{Number: 1}
		f.serve(gigabit, 0)
		wantLifted := func(when string, want int64) {
			if got := f.diskQueue("lifted").Int(); got != want {
				t.Errorf("%s: got the limit lifted %d times, want %d", when, got, want)
			}
		}
		f.checkpoints.source = announcedSource{f.source, func() { wantLifted("at the pause", 1) }}
		f.Stopping(e)
		wantLifted("before the pause", 0)
		check.Must(t, f.Capture(e, func() error { return f.Stopped(e) }))
		f.Resumed(e)
		wantLifted("after it", 0)
	})
}

func TestLateCommitNamesTheWritesInFlight(t *testing.T) {
	const advice = "a checkpoint had to send 16.0 MiB of disk writes, which restart mode avoids"
	for name, c := range map[string]struct {
		rate float64 // of the link; 0 if it was never full
		want bool
	}{"a slow link": {6e6, true}, "a fast link": {gigabit, false}, "an unknown link": {}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, core.Buffer)
			f.serve(gigabit, time.Hour)
			f.diskQueue("queued").SetInt(16 << 20)
			(&meteredLink{linkMeter: f.link.meter, now: time.Now()}).carry(time.Second, c.rate, 1<<20, 1, 0)
			if err := f.epoch(); !errors.Is(err, pacing.ErrTooSlow) || strings.Contains(err.Error(), advice) != c.want {
				t.Errorf("%s: got %v, want the writes named: %t", name, err, c.want)
			}
		})
	}
}

func TestHowLongACheckpointMayWaitForTheBackupDisk(t *testing.T) {
	const ms, link = time.Millisecond, 100e6
	for name, c := range map[string]struct {
		flow  flowControl
		dirty float64
		want  time.Duration
	}{
		"half of the link":       {flowControl{}, link / 2, 4000 * ms},
		"twice the link":         {flowControl{}, 2 * link, 300 * ms},
		"near the budget":        {flowControl{longest: 100 * ms}, link / 2, 4000 * ms},
		"beyond the budget":      {flowControl{longest: 100 * ms, exceeded: true}, link / 2, 100 * ms},
		"beyond budget and link": {flowControl{longest: 900 * ms, exceeded: true}, 2 * link, 300 * ms},
	} {
		c.flow.rate, c.flow.changed[1] = link, c.dirty
		if got := c.flow.longestRun().Round(ms); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// However short its slice is, this guest fills new buffers for all of its writes.
func TestGuestIsNotPausedAgainAndAgainForItsWritesInFlight(t *testing.T) {
	const link = 11.6e6
	for _, inFlight := range []int{2 << 20, 4 << 20, 6 << 20, 8 << 20} {
		f, ran, now := flowControl{full: true, peak: link, rate: gigabit}, 25*time.Millisecond, time.Unix(1e9, 0)
		var allowance pacing.Allowance
		for epoch := range 20 {
			bytes := inFlight + epoch%3<<19
			f.diskBytes, f.unsent = bytes, bytes
			held, transfer := f.holds(bytes, ran), timeFor(2*bytes, link)
			deadline := allowance.Begin(now)
			if now = now.Add(transfer); now.After(deadline) {
				t.Fatalf("%d MiB: epoch %d is %v late", inFlight>>20, epoch, now.Sub(deadline))
			}
			allowance.End(now, held)
			f.committed(now, bytes, ran, transfer, held)
			if ran = transfer; held {
				ran = f.slice
			}
		}
	}
}

func TestWritesInFlightExcuseNoOtherCheckpointFromAPause(t *testing.T) {
	for name, c := range map[string]struct {
		bytes, unsent int
		previous      time.Duration
	}{
		"mostly memory":            {200 << 20, 16 << 20, pacing.Adjacent},
		"a short commit":           {16 << 20, 16 << 20, pacing.Adjacent},
		"a single batch of writes": {64 << 20, 64 << 20, transferTarget},
	} {
		if f := (flowControl{slice: minSlice, unsent: c.unsent, took: c.previous}); !f.holds(c.bytes, minSlice) {
			t.Errorf("%s: got a guest that runs during the commit", name)
		}
	}
}
